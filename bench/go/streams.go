package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
)

const table = plainJSON + ";as=Table;v=v1;g=meta.k8s.io"

// A watcher opens a watch from a resourceVersion. It returns a function that reads one event and tells whether
// there was one, and a function that closes the watch.
type watcher func(c *client, version string) (next func() bool, stop func())

// lists reads the answers without decoding them, since that would take longer than the server does.
func lists(d *driver) {
	count, space, one := scaled(980), d.admin.newNamespace("lists"), d.clients[:1]
	d.createPods(space, count)
	title, path := "list "+number(count)+" pods", "/api/v1/namespaces/"+space+"/pods"
	as := func(accept string) request {
		return func(c *client, _, _ int) error { return c.read(path, accept) }
	}
	time.Sleep(rowPause)
	d.count("first", title+", the first time", 1, func() []time.Duration {
		began := time.Now()
		check(one[0].read(path, protobuf))
		return []time.Duration{time.Since(began)}
	})
	d.rate("again", title+" again", one, as(protobuf))
	d.rate("json", title+", JSON", one, as(plainJSON))
	d.rate("table", title+" as a table", one, as(table))
}

func watchConfigMaps(d *driver) {
	d.countEvents("ConfigMap events, %d watchers that only count them", newClients(100, protobuf), protobuf, skipFrame)
}

// watchAsJSON watches as the clients of Python, Java and Node.js do.
func watchAsJSON(d *driver) {
	clients := newClients(100, plainJSON, "http/1.1")
	d.countEvents("ConfigMap events as JSON on HTTP/1.1, %d such watchers", clients, plainJSON, skipLine)
}

func (d *driver) countEvents(title string, clients []*client, accept string, skip func(*bufio.Reader) error) {
	space := d.ownNamespace()
	version := must(d.admin.CoreV1().ConfigMaps(space).List(ctx, metav1.ListOptions{})).ResourceVersion
	path := "/api/v1/namespaces/" + space + "/configmaps?watch=true&resourceVersion="
	d.deliver(title, clients, version, createConfigMap(space), func(c *client, version string) (func() bool, func()) {
		body := must(c.open(path+version, accept))
		events := bufio.NewReader(body)
		return func() bool { return skip(events) == nil }, func() { body.Close() }
	})
}

func watchPods(d *driver) {
	space := d.ownNamespace()
	version := must(d.admin.CoreV1().Pods(space).List(ctx, metav1.ListOptions{})).ResourceVersion
	d.deliver("pod events, %d watchers", newClients(10, protobuf), version, createPod(space),
		func(c *client, version string) (func() bool, func()) {
			stream := must(c.CoreV1().Pods(space).Watch(ctx, metav1.ListOptions{ResourceVersion: version}))
			return func() bool { return (<-stream.ResultChan()).Type == watch.Added }, stream.Stop
		})
}

// deliver measures the events a second that watchers get from one writer, until each has got all of them.
func (d *driver) deliver(title string, clients []*client, version string, write request, open watcher) {
	var delivered, written atomic.Int64
	var isOver atomic.Bool
	watchers := len(clients)
	for _, c := range clients {
		next, stop := open(c, version)
		defer stop()
		go func() {
			for next() {
				delivered.Add(1)
			}
			if !isOver.Load() {
				log.Fatalf("%s: a watch has ended early", d.load.name)
			}
		}()
	}
	defer isOver.Store(true)
	writeFor := func(length time.Duration) []time.Duration {
		latencies := hammer(d.clients[:1], length, write)
		expected := written.Add(int64(len(latencies))) * int64(watchers)
		for delivered.Load() < expected {
			time.Sleep(time.Millisecond)
		}
		return latencies
	}
	writeFor(*duration / warmUpShare)
	d.count(onlyRow, fmt.Sprintf(title, watchers), watchers, func() []time.Duration { return writeFor(*duration) })
}

// skipFrame reads one event of a protobuf watch, which has its length before it.
func skipFrame(frames *bufio.Reader) error {
	head, err := frames.Peek(4)
	if err != nil {
		return err
	}
	return errorOf(frames.Discard(4 + int(binary.BigEndian.Uint32(head))))
}

// skipLine reads one event of a JSON watch, which has to fit into the reader's buffer.
func skipLine(lines *bufio.Reader) error {
	return errorOf(lines.ReadSlice('\n'))
}
