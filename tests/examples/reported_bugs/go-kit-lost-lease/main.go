// Registers an HTTP service with Go kit.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/go-kit/kit/sd/etcdv3"
)

func main() {
	endpoints := strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")
	client, err := etcdv3.NewClient(context.Background(), endpoints, etcdv3.ClientOptions{})
	if err != nil {
		log.Fatal(err)
	}
	service := etcdv3.Service{
		Key:   "/services/greeter/127.0.0.1:8080",
		Value: "http://127.0.0.1:8080",
		TTL:   etcdv3.NewTTLOption(3*time.Second, 10*time.Second),
	}
	if err := client.Register(service); err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
