// Follows a setting with etcd's own client, which is configured as in its README, and shows the setting over HTTP.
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

const key = "/config/greeting"

var greeting atomic.Value

// follow reads the setting, and applies its changes until the watch fails.
func follow(client *clientv3.Client) error {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	defer cancel()
	readCtx, cancelRead := context.WithTimeout(ctx, 2*time.Second)
	defer cancelRead()
	current, err := client.Get(readCtx, key)
	if err != nil {
		return err
	}
	if len(current.Kvs) == 0 {
		greeting.Store("")
	} else {
		greeting.Store(string(current.Kvs[0].Value))
	}
	for response := range client.Watch(ctx, key, clientv3.WithRev(current.Header.Revision+1)) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			greeting.Store(string(event.Kv.Value))
		}
	}
	return nil
}

func main() {
	endpoints := strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for {
			log.Println("the watch has ended:", follow(client))
			time.Sleep(time.Second)
		}
	}()
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		if text := greeting.Load(); text != nil {
			fmt.Fprintln(w, text)
		} else {
			http.Error(w, "starting", http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
