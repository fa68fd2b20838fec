// Campaigns with etcd's own concurrency package, and says over HTTP whether this replica leads.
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
	"go.etcd.io/etcd/client/v3/concurrency"
)

var isLeader atomic.Bool

// lead campaigns with a new session, and leads until that session ends.
func lead(client *clientv3.Client, name string) error {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	if err != nil {
		return err
	}
	defer session.Close()
	if err := concurrency.NewElection(session, "/election").Campaign(context.Background(), name); err != nil {
		return err
	}
	log.Println("elected")
	isLeader.Store(true)
	<-session.Done()
	isLeader.Store(false)
	return nil
}

func main() {
	replica := os.Getenv("BALSA_REPLICA")
	client, err := clientv3.NewFromURLs(strings.Split(os.Getenv("ETCD_ENDPOINTS"), ","))
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for {
			log.Println("the campaign has ended:", lead(client, "replica-"+replica))
			time.Sleep(time.Second)
		}
	}()
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		if isLeader.Load() {
			fmt.Fprintln(w, "leader")
		} else {
			fmt.Fprintln(w, "candidate")
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:808"+replica, nil))
}
