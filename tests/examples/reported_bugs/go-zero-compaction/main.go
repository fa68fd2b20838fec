// Discovers the instances of a service with go-zero, and lists them over HTTP.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"

	"github.com/zeromicro/go-zero/core/discov"
)

func main() {
	subscriber, err := discov.NewSubscriber(strings.Split(os.Getenv("ETCD_ENDPOINTS"), ","), "greeter.rpc")
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, subscriber.Values()) })
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
