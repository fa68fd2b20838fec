// Registers a service in Kitex's etcd registry, as a Kitex server does when it starts.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/cloudwego/kitex/pkg/registry"
	etcd "github.com/kitex-contrib/registry-etcd"
)

func main() {
	os.Setenv("KITEX_ETCD_REGISTRY_LEASE_TTL", "10")
	services, err := etcd.NewEtcdRegistry(strings.Split(os.Getenv("ETCD_ENDPOINTS"), ","))
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:8080")
	if err != nil {
		log.Fatal(err)
	}
	if err := services.Register(&registry.Info{ServiceName: "greeter", Addr: listener.Addr()}); err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	log.Fatal(http.Serve(listener, nil))
}
