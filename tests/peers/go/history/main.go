// Command history uses an empty store with etcd's own client until its standard input ends, and then checks all that
// it was told: porcupine checks that reads and writes are linearizable, and a watch on each member has to show every
// write once and in order. It prints the verdict as JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"balsa/peers/dial"
)

var (
	clients      = flag.Int("clients", 9, "how many requests are under way at once")
	serializable = flag.Bool("serializable", false, "allow stale reads, which the check has to find")
)

const (
	prefix, lastKey = "/history/", "/history/end"
	keys            = 4
	pause           = 5 * time.Millisecond
	requestTimeout  = 2 * time.Second
	settleTimeout   = 2 * time.Minute
)

var began = time.Now()

func now() int64 { return int64(time.Since(began)) }

func main() {
	flag.Parse()
	urls := dial.Endpoints()
	var workers, watchers sync.WaitGroup
	logs := make([][]event, len(urls))
	for number, url := range urls {
		watchers.Go(func() { logs[number] = watch(dial.Client(url)) })
	}
	running, stop := context.WithCancel(context.Background())
	calls := make([][]call, *clients)
	for number := range *clients {
		workers.Go(func() { calls[number] = work(running, number, dial.Client(urls[number%len(urls)])) })
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		log.Fatal(err)
	}
	stop()
	workers.Wait()
	deadline := time.AfterFunc(settleTimeout, func() { log.Fatal("the store has not recovered") })
	for client := dial.Client(urls...); !writeLastKey(client); {
		time.Sleep(100 * pause)
	}
	watchers.Wait()
	deadline.Stop()
	if err := json.NewEncoder(os.Stdout).Encode(check(slices.Concat(calls...), logs)); err != nil {
		log.Fatal(err)
	}
}

// work makes random calls. Every value is written only once, so a value names the call that wrote it.
func work(running context.Context, number int, client *clientv3.Client) (calls []call) {
	seen := map[string]string{}
	for running.Err() == nil {
		next := call{client: number, kind: kind(rand.IntN(3)), key: fmt.Sprint(prefix, rand.IntN(keys))}
		next.value, next.expected = fmt.Sprint(number, "-", len(calls)), seen[next.key]
		next.sent = now()
		next.isAnswered = send(client, &next) == nil
		next.returned = now()
		if next.isAnswered {
			seen[next.key] = next.value
		}
		calls = append(calls, next)
		time.Sleep(pause)
	}
	return calls
}

// send makes a call, and fills in what its answer says.
func send(client *clientv3.Client, c *call) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	switch c.kind {
	case get:
		var options []clientv3.OpOption
		if *serializable {
			options = append(options, clientv3.WithSerializable())
		}
		answer, err := client.Get(ctx, c.key, options...)
		if c.value = ""; err == nil {
			c.revision = answer.Header.Revision
			if len(answer.Kvs) > 0 {
				c.value = string(answer.Kvs[0].Value)
			}
		}
		return err
	case put:
		answer, err := client.Put(ctx, c.key, c.value)
		if err == nil {
			c.revision, c.hasWritten = answer.Header.Revision, true
		}
		return err
	default:
		unchanged := clientv3.Compare(clientv3.Value(c.key), "=", c.expected)
		answer, err := client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(c.key, c.value)).Commit()
		if err == nil {
			c.revision, c.hasWritten = answer.Header.Revision, answer.Succeeded
		}
		return err
	}
}

// watch returns all events up to that of the last key. etcd's client resumes a watch by itself.
func watch(client *clientv3.Client) (events []event) {
	for answer := range client.Watch(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		for _, each := range answer.Events {
			if string(each.Kv.Key) == lastKey {
				return events
			}
			events = append(events, event{string(each.Kv.Key), string(each.Kv.Value), each.Kv.ModRevision, now()})
		}
		if answer.Err() != nil {
			log.Fatal(answer.Err())
		}
	}
	log.Fatal("a watch has ended early")
	return nil
}

func writeLastKey(client *clientv3.Client) bool {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	_, err := client.Put(ctx, lastKey, "")
	return err == nil
}
