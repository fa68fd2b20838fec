// Registers a service with the etcd store of rpcx, as in the report.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/rpcxio/libkv/store"
	"github.com/rpcxio/rpcx-etcd/store/etcdv3"
)

func main() {
	kv, err := etcdv3.New(strings.Split(os.Getenv("ETCD_ENDPOINTS"), ","), &store.Config{ConnectionTimeout: 3 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	if err := kv.Put("rpcx/greeter/tcp@127.0.0.1:8080", []byte("state=active"), nil); err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
