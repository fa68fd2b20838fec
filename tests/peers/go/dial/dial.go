// Package dial connects etcd's own client to the store that the command line names.
package dial

import (
	"flag"
	"log"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	endpoints = flag.String("endpoints", "", "URLs of the members, with commas between")
	cacert    = flag.String("cacert", "", "the authority of the members' certificates")
	cert      = flag.String("cert", "", "the client's certificate")
	key       = flag.String("key", "", "the client's key")
	user      = flag.String("user", "", "NAME:PASSWORD with which to log in")
)

// Endpoints returns the URLs of all members.
func Endpoints() []string {
	return strings.Split(*endpoints, ",")
}

// Client returns a new client of these members, and ends the program if the flags are wrong.
func Client(urls ...string) *clientv3.Client {
	tls, err := transport.TLSInfo{TrustedCAFile: *cacert, CertFile: *cert, KeyFile: *key}.ClientConfig()
	if err != nil {
		log.Fatal(err)
	}
	name, password, _ := strings.Cut(*user, ":")
	client, err := clientv3.New(clientv3.Config{
		Endpoints: urls, TLS: tls, Username: name, Password: password, DialTimeout: time.Minute, Logger: zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	return client
}
