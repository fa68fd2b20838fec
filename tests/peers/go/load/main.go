// Command load measures a store with etcd's own client, and prints the result as JSON.
//
// As in etcd's own benchmark, the clients are goroutines that share a few connections, here one to each member.
package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"balsa/peers/dial"
)

var (
	work     = flag.String("work", "put", "put, get, scan, watch, watch-once, connect, txn, txn-get, delete, range, keys, sorted, page, catch-up, compact, renew, renew-streams, leases or lock")
	clients  = flag.Int("clients", 1, "how many requests are under way at once")
	watchers = flag.Int("watchers", 100, "how many watches there are, for watch")
	idle     = flag.Int("idle-watches", 0, "how many watches of other prefixes each member has meanwhile")
	duration = flag.Duration("for", 3*time.Second, "how long to measure")
	total    = flag.Int64("total", 0, "make so many requests instead, however long they take")
	keys     = flag.Int64("keys", 10000, "how many different keys are used")
	size     = flag.Int("size", 256, "bytes in a value")
	values   = flag.String("values", "random", "random: text, bytes: which do not compress, or pods: JSON objects that differ in names, IDs and numbers")
	span     = flag.Int64("span", 100, "how many keys a txn or a range has; for page, how many revisions take turns")
	scatter  = flag.Bool("scatter", false, "for txn: write the keys in a random order")
	leases   = flag.Int("leases", 1, "how many leases are renewed in turn")
	revision = flag.Int64("revision", 0, "the first revision that page reads")
)

const (
	prefix  = "/load/"
	timeout = 30 * time.Second
	page    = 500 // keys in one answer of a scan, as in kubectl's lists
)

type result struct {
	PerS   float64 `json:"per_s"`
	P50Ms  float64 `json:"p50_ms"`
	P99Ms  float64 `json:"p99_ms"`
	MaxMs  float64 `json:"max_ms"`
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
	watchOtherPrefixes(members)
	var measured result
	switch *work {
	case "put":
		measured = measure(members, put)
	case "get":
		measured = measure(members, get)
	case "scan":
		measured = scan(members)
	case "watch":
		measured = measureEvents(members)
	case "watch-once":
		measured = measure(members, watchOnce)
	case "connect":
		measured = measure(members, connectAndGet)
	case "txn-get":
		measured = measure(members, getEachOfSpan)
	case "txn":
		measured = measure(members, putSpan)
	case "delete":
		measured = measure(members, deleteSpan)
	case "range":
		measured = measure(members, getSpan())
	case "keys":
		measured = measure(members, getSpan(clientv3.WithKeysOnly()))
	case "sorted":
		measured = measure(members, getSpan(clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend)))
	case "page":
		measured = measure(members, getPage)
	case "catch-up":
		measured = measure(members, catchUp)
	case "compact":
		measured = measureDuringCompaction(members[0])
	case "renew":
		measured = measure(members, renew(grantLeases(members[0])))
	case "renew-streams":
		measured = measureStreams(members, grantLeases(members[0]))
	case "leases":
		measured = measure(members, putWithLease)
	case "lock":
		measured = measure(members, lock(members))
	default:
		log.Fatalf("there is no work %q", *work)
	}
	if err := json.NewEncoder(os.Stdout).Encode(measured); err != nil {
		log.Fatal(err)
	}
}

// watchOtherPrefixes opens watches that no request concerns. They end with the program.
func watchOtherPrefixes(members []*clientv3.Client) {
	for _, member := range members {
		for number := range *idle {
			other := fmt.Sprintf("/other/%d/", number)
			created := <-member.Watch(context.Background(), other, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
			if !created.Created {
				log.Fatalf("cannot watch %s: %v", other, created.Err())
			}
		}
	}
}

func put(ctx context.Context, member *clientv3.Client, number int64) error {
	_, err := member.Put(ctx, key(number%*keys), value(number))
	return err
}

func value(number int64) string {
	switch *values {
	case "pods":
		return pod(number)
	case "bytes":
		return string(randomBytes(*size))
	}
	return randomText()
}

// randomText compresses only by a quarter.
func randomText() string {
	return base64.StdEncoding.EncodeToString(randomBytes(*size))[:*size]
}

const podFormat = `{"kind":"Pod","apiVersion":"v1","metadata":{"name":"app-%[1]d-%[2]x","namespace":"team-%[3]d",` +
	`"uid":"%[4]x","creationTimestamp":"%[5]s","labels":{"app":"app-%[1]d"},"ownerReferences":[{"apiVersion":"apps/v1",` +
	`"kind":"ReplicaSet","name":"app-%[1]d","uid":"%[6]x","controller":true}]},"spec":{"containers":[{"name":"main",` +
	`"image":"registry.example/app-%[1]d:1.0","resources":{"requests":{"cpu":"100m","memory":"128Mi"}},` +
	`"terminationMessagePath":"/dev/termination-log","imagePullPolicy":"IfNotPresent"}],"restartPolicy":"Always",` +
	`"dnsPolicy":"ClusterFirst","serviceAccountName":"default","nodeName":"node-%[7]d"},"status":{"phase":"Running",` +
	`"podIP":"10.%[8]d.%[9]d.%[10]d","startTime":"%[5]s","containerStatuses":[{"name":"main","ready":true,` +
	`"containerID":"containerd://%[11]x","restartCount":0}],"conditions":[{"type":"Ready","status":"True",` +
	`"lastTransitionTime":"%[5]s"},{"type":"PodScheduled","status":"True","lastTransitionTime":"%[5]s"}]}}`

// pod is one of a hundred replicas, repeated or cut to the size of a value.
func pod(number int64) string {
	app := number / 100
	owner := sha256.Sum256(fmt.Append(nil, app))
	text := fmt.Sprintf(podFormat, app, randomBytes(3), app%50, randomBytes(16), time.Now().UTC().Format(time.RFC3339),
		owner[:16], number%5000, number>>16&255, number>>8&255, number&255, randomBytes(32))
	return strings.Repeat(text, *size/len(text)+1)[:*size]
}

func randomBytes(count int) []byte {
	raw := make([]byte, count)
	rand.Read(raw)
	return raw
}

// scan reads all keys from each member, a page at a time. etcd counts the keys up to the end of a range, so each
// page is a range of its own.
func scan(members []*clientv3.Client) result {
	began, done := time.Now(), 0
	for _, member := range members {
		for first := int64(0); first < *keys; first += page {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			end := clientv3.WithRange(fmt.Sprintf("%s%012d", prefix, first+page))
			answer, err := member.Get(ctx, fmt.Sprintf("%s%012d", prefix, first), end)
			cancel()
			if err != nil {
				log.Fatal(err)
			}
			done += len(answer.Kvs)
		}
	}
	if wanted := int(*keys) * len(members); done != wanted {
		log.Fatalf("%d keys in place of %d", done, wanted)
	}
	return result{PerS: float64(done) / time.Since(began).Seconds(), Done: done}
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
				if err := ask(ctx, members[client%len(members)], number); err == nil {
					latencies[client] = append(latencies[client], time.Since(sent))
				} else if failed.Add(1) == 1 {
					log.Print(err)
				}
				cancel()
			}
		})
	}
	group.Wait()
	return summarize(time.Since(began), slices.Concat(latencies...), failed.Load())
}

func summarize(elapsed time.Duration, all []time.Duration, failed int64) result {
	slices.Sort(all)
	if len(all) == 0 {
		log.Fatal("no request has succeeded")
	}
	quantile := func(share float64) float64 { return all[int(share*float64(len(all)-1))].Seconds() * 1000 }
	return result{float64(len(all)) / elapsed.Seconds(), quantile(0.5), quantile(0.99), quantile(1), len(all), failed}
}

// measureEvents counts the events a second, from the first put until every watcher has seen the last one.
func measureEvents(members []*clientv3.Client) result {
	ctx, cancel := context.WithTimeout(context.Background(), *duration+10*timeout)
	defer cancel()
	var events atomic.Int64
	var group sync.WaitGroup
	for _, member := range members { // one that had not applied the first puts would send their events too
		if err := get(ctx, member, 0); err != nil {
			log.Fatal(err)
		}
	}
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
