// Counts orders with a watch of etcd's own client, and shows their number and the latest one over HTTP.
// Like Kubernetes' watch cache, it asks for progress notifications, so that its watch resumes at a recent revision.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const key = "/orders/latest"

var summary atomic.Value

// count reads the number of orders so far, and adds new ones until the watch fails.
func count(client *clientv3.Client) error {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	defer cancel()
	readCtx, cancelRead := context.WithTimeout(ctx, 5*time.Second)
	defer cancelRead()
	current, err := client.Get(readCtx, key)
	if err != nil {
		return err
	}
	var orders int64
	var latest []byte
	for _, order := range current.Kvs {
		orders, latest = order.Version, order.Value
	}
	changes := client.Watch(ctx, key, clientv3.WithRev(current.Header.Revision+1), clientv3.WithFilterDelete())
	ticks := time.Tick(time.Second)
	for {
		summary.Store(fmt.Sprintf("%d orders, the latest is %s", orders, latest))
		select {
		case <-ticks:
			if err := client.RequestProgress(ctx); err != nil {
				return err
			}
		case response, isOpen := <-changes:
			if !isOpen || response.Err() != nil {
				return response.Err()
			}
			for _, event := range response.Events {
				orders++
				latest = event.Kv.Value
			}
		}
	}
}

func main() {
	client, err := clientv3.NewFromURLs(strings.Split(os.Getenv("ETCD_ENDPOINTS"), ","))
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for {
			log.Println("the watch has ended:", count(client))
			time.Sleep(time.Second)
		}
	}()
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		if text := summary.Load(); text != nil {
			fmt.Fprintln(w, text)
		} else {
			http.Error(w, "starting", http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
