package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	protobuf     = runtime.ContentTypeProtobuf
	plainJSON    = runtime.ContentTypeJSON
	maxTries     = 5
	retryDelay   = 200 * time.Millisecond
	pollInterval = 20 * time.Millisecond
)

var (
	create = metav1.CreateOptions{}
	get    = metav1.GetOptions{}
	remove = metav1.DeleteOptions{}
	patch  = metav1.PatchOptions{}
	apply  = metav1.PatchOptions{FieldManager: "load", Force: new(true)}

	// The requests that have failed since the last result.
	failed atomic.Int64
)

// A client has connections of its own, as a separate program would, and no limit on its rate.
type client struct {
	*kubernetes.Clientset
	dynamic  dynamic.Interface
	metadata metadata.Interface
	http     *http.Client
	host     string
}

// newClient makes a client that offers only these protocols in its handshake, or by default HTTP/2 and 1.1.
func newClient(contentType string, protocols ...string) *client {
	file := must(clientcmd.LoadFromFile(*kubeconfig))
	check(clientcmd.ResolveLocalPaths(file))
	config := must(clientcmd.NewDefaultClientConfig(*file, nil).ClientConfig())
	config.ContentType, config.QPS, config.DisableCompression = contentType, -1, !*withGzip
	config.UserAgent, config.WarningHandler = "load", rest.NoWarnings{}
	config.NextProtos = protocols
	config.Dial = (&net.Dialer{}).DialContext // client-go shares no transport that has its own dialer
	config.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil }
	transport := must(rest.HTTPClientFor(config))
	return &client{
		must(kubernetes.NewForConfigAndClient(config, transport)),
		must(dynamic.NewForConfigAndClient(config, transport)),
		must(metadata.NewForConfigAndClient(config, transport)),
		transport,
		strings.TrimSuffix(config.Host, "/"),
	}
}

// newClients returns clients that are connected already.
func newClients(count int, contentType string, protocols ...string) []*client {
	clients := make([]*client, count)
	for i := range clients {
		clients[i] = newClient(contentType, protocols...)
		check(clients[i].read("/version", plainJSON))
	}
	return clients
}

// open sends a GET, and returns the answer as it is on the wire: neither decompressed nor decoded.
func (c *client) open(path, accept string) (io.ReadCloser, error) {
	request := must(http.NewRequest(http.MethodGet, c.host+path, nil))
	request.Header.Set("Accept", accept)
	if *withGzip && !strings.Contains(path, "watch=true") {
		request.Header.Set("Accept-Encoding", "gzip")
	} else {
		request.Header.Set("Accept-Encoding", "identity")
	}
	answer, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusOK {
		answer.Body.Close()
		return nil, fmt.Errorf("GET %s: %s", path, answer.Status)
	}
	return answer.Body, nil
}

// read reads an answer to its end, which costs the driver next to nothing.
func (c *client) read(path, accept string) error {
	body, err := c.open(path, accept)
	if err != nil {
		return err
	}
	defer body.Close()
	return errorOf(io.Copy(io.Discard, body))
}

// newNamespace creates a namespace, and waits for what the controllers put into it.
func (c *client) newNamespace(suffix string) string {
	name := prefix + suffix
	send(func() error { return errorOf(c.CoreV1().Namespaces().Create(ctx, namespace(name), create)) })
	poll(func() bool { return errorOf(c.CoreV1().ServiceAccounts(name).Get(ctx, "default", get)) == nil })
	poll(func() bool { return errorOf(c.CoreV1().ConfigMaps(name).Get(ctx, "kube-root-ca.crt", get)) == nil })
	return name
}

func namespace(name string) *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}
}

// forEach shares the numbers below count among the clients, and sends a request for each.
func forEach(clients []*client, count int, request func(*client, int) error) {
	var next atomic.Int64
	var group sync.WaitGroup
	for _, c := range clients {
		group.Go(func() {
			for i := int(next.Add(1)) - 1; i < count; i = int(next.Add(1)) - 1 {
				send(func() error { return request(c, i) })
			}
		})
	}
	group.Wait()
}

// send repeats a request that fails, and counts the failures. An earlier try may have taken effect.
func send(request func() error) {
	for try := 1; ; try++ {
		err := request()
		if err == nil || try > 1 && apierrors.IsAlreadyExists(err) {
			return
		}
		if try == maxTries {
			log.Fatal(err)
		}
		noteFailure(err)
		time.Sleep(retryDelay)
	}
}

// noteFailure counts a failed request, and logs the first of each phase.
func noteFailure(err error) {
	if failed.Add(1) == 1 {
		log.Print(err)
	}
}

// poll waits for a condition. The timeout of the load bounds it.
func poll(holds func() bool) {
	for !holds() {
		time.Sleep(pollInterval)
	}
}
