// Command story goes through the story of tests/peers/store_clients with etcd's own client. Its requests are gzipped.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func main() {
	files := transport.TLSInfo{
		TrustedCAFile: os.Getenv("ETCDCTL_CACERT"), CertFile: os.Getenv("ETCDCTL_CERT"), KeyFile: os.Getenv("ETCDCTL_KEY"),
	}
	client := must(clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
		TLS:         must(files.ClientConfig()),
		DialOptions: []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name))},
	}))
	ctx, key := context.Background(), os.Args[1]
	lease := must(client.Grant(ctx, 60)).ID
	revision := must(client.Put(ctx, key, "hello", clientv3.WithLease(lease))).Header.Revision
	fmt.Println("get:", string(must(client.Get(ctx, key)).Kvs[0].Value))
	fmt.Println("watch:", string((<-client.Watch(ctx, key, clientv3.WithRev(revision))).Events[0].Kv.Value))
	must(client.Revoke(ctx, lease))
	fmt.Println("after the lease:", must(client.Get(ctx, key)).Count)
}
