// Command load measures a store with etcd's own client, and prints the result as JSON.
//
// As in etcd's own benchmark, the clients are goroutines that share a few connections, here one to each member.
package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"balsa/peers/dial"
)

var (
	work     = flag.String("work", "put", "put, get, or watch: puts that every watcher has to see")
	clients  = flag.Int("clients", 1, "how many requests are under way at once")
	watchers = flag.Int("watchers", 100, "how many watches there are, for watch")
	duration = flag.Duration("for", 3*time.Second, "how long to measure")
	total    = flag.Int64("total", 0, "make so many requests instead, however long they take")
	keys     = flag.Int64("keys", 10000, "how many different keys are used")
	size     = flag.Int("size", 256, "bytes in a value")
)

const (
	prefix  = "/load/"
	timeout = 30 * time.Second
)

type result struct {
	PerS   float64 `json:"per_s"`
	P50Ms  float64 `json:"p50_ms"`
	P99Ms  float64 `json:"p99_ms"`
	Done   int     `json:"done"`
	Failed int64   `json:"failed"`
}

type request func(ctx context.Context, member *clientv3.Client, number int64) error

func main() {
	flag.Parse()
	var members []*clientv3.Client
	for _, url := range dial.Endpoints() {
		members = append(members, dial.Client(url))
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		if err := put(ctx, members[len(members)-1], 0); err != nil {
			log.Fatal(err)
		}
		cancel()
	}
	var measured result
	switch *work {
	case "put":
		measured = measure(members, put)
	case "get":
		measured = measure(members, get)
	case "watch":
		measured = measureEvents(members)
	default:
		log.Fatalf("there is no work %q", *work)
	}
	if err := json.NewEncoder(os.Stdout).Encode(measured); err != nil {
		log.Fatal(err)
	}
}

// put writes random text, which compresses only by a quarter.
func put(ctx context.Context, member *clientv3.Client, number int64) error {
	raw := make([]byte, *size)
	rand.Read(raw)
	value := base64.StdEncoding.EncodeToString(raw)[:*size]
	_, err := member.Put(ctx, fmt.Sprintf("%s%012d", prefix, number%*keys), value)
	return err
}

func get(ctx context.Context, member *clientv3.Client, _ int64) error {
	answer, err := member.Get(ctx, fmt.Sprintf("%s%012d", prefix, 0))
	if err == nil && len(answer.Kvs) != 1 {
		return fmt.Errorf("%d keys in place of one", len(answer.Kvs))
	}
	return err
}

// measure has each client make one request after another. The clients go round the members.
func measure(members []*clientv3.Client, ask request) result {
	var next, failed atomic.Int64
	var group sync.WaitGroup
	latencies := make([][]time.Duration, *clients)
	began := time.Now()
	for client := range *clients {
		group.Go(func() {
			for {
				number := next.Add(1)
				if *total > 0 && number > *total || *total == 0 && time.Since(began) > *duration {
					return
				}
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				sent := time.Now()
				if ask(ctx, members[client%len(members)], number) == nil {
					latencies[client] = append(latencies[client], time.Since(sent))
				} else {
					failed.Add(1)
				}
				cancel()
			}
		})
	}
	group.Wait()
	elapsed := time.Since(began)
	all := slices.Sorted(slices.Values(slices.Concat(latencies...)))
	if len(all) == 0 {
		log.Fatal("no request has succeeded")
	}
	quantile := func(share float64) float64 { return all[int(share*float64(len(all)-1))].Seconds() * 1000 }
	return result{float64(len(all)) / elapsed.Seconds(), quantile(0.5), quantile(0.99), len(all), failed.Load()}
}

// measureEvents counts the events a second, from the first put until every watcher has seen the last one.
func measureEvents(members []*clientv3.Client) result {
	ctx, cancel := context.WithTimeout(context.Background(), *duration+10*timeout)
	defer cancel()
	var events atomic.Int64
	var group sync.WaitGroup
	for number := range *watchers {
		changes := members[number%len(members)].Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-changes
		group.Go(func() {
			for answer := range changes {
				events.Add(int64(len(answer.Events)))
				if count := len(answer.Events); count > 0 && string(answer.Events[count-1].Kv.Key) == prefix+"end" {
					return
				}
			}
			log.Fatal("a watch has ended early")
		})
	}
	began := time.Now()
	measured := measure(members, put)
	if _, err := members[0].Put(ctx, prefix+"end", ""); err != nil {
		log.Fatal(err)
	}
	group.Wait()
	if wanted := int64((measured.Done + 1) * *watchers); measured.Failed == 0 && events.Load() != wanted {
		log.Fatalf("%d events in place of %d", events.Load(), wanted)
	}
	measured.Done = int(events.Load())
	measured.PerS = float64(measured.Done) / time.Since(began).Seconds()
	return measured
}
