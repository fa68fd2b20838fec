package main

import (
	"encoding/json"
	"fmt"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	warmUpShare = 5 // a fifth of the duration comes before it, and is not counted
	rowPause    = 300 * time.Millisecond
	readObjects = 50
	onlyRow     = "" // of a load that has no other, and gives it its name
)

// A request is given its client, that client's index, and a number that no other request of the run has.
type request func(c *client, index, serial int) error

var serials atomic.Int64

func getConfigMaps(d *driver) {
	space := d.ownNamespace()
	forEach(d.clients, readObjects, func(c *client, i int) error { return createConfigMap(space)(c, 0, i) })
	d.rate(onlyRow, "get ConfigMap", newClients(64, protobuf), func(c *client, _, i int) error {
		return errorOf(c.CoreV1().ConfigMaps(space).Get(ctx, nth("map", i%readObjects), get))
	})
}

func getPods(d *driver) {
	space := d.ownNamespace()
	d.createPods(space, readObjects)
	d.rate(onlyRow, "get pod", newClients(16, protobuf), func(c *client, _, i int) error {
		return errorOf(c.CoreV1().Pods(space).Get(ctx, nth("pod", i%readObjects), get))
	})
}

// patchStatuses gives each client a pod of its own, and changes it with every request.
func patchStatuses(d *driver) {
	space, clients := d.ownNamespace(), newClients(16, protobuf)
	d.createPods(space, len(clients))
	d.rate(onlyRow, "patch a pod's status", clients, func(c *client, own, i int) error {
		body := fmt.Appendf(nil, `{"status":{"conditions":[{"type":"example.com/Checked","status":"True","message":"%d"}]}}`, i)
		return errorOf(c.CoreV1().Pods(space).Patch(ctx, nth("pod", own), types.StrategicMergePatchType, body, patch, "status"))
	})
}

func applyDeployments(d *driver) {
	space, clients := d.ownNamespace(), newClients(16, protobuf)
	d.rate(onlyRow, "server-side apply of a Deployment", clients, func(c *client, own, i int) error {
		made := pausedDeployment(nth("app", own), i)
		return errorOf(c.AppsV1().Deployments(space).Patch(ctx, made.Name, types.ApplyPatchType, must(json.Marshal(made)), apply))
	})
}

func pausedDeployment(name string, revision int) *appsv1.Deployment {
	made := deployment(name, 0)
	made.TypeMeta = metav1.TypeMeta{APIVersion: "apps/v1", Kind: "Deployment"}
	made.Spec.Paused, made.Spec.Template.Spec = true, largePod("").Spec
	made.Spec.Template.Annotations = map[string]string{"example.com/revision": fmt.Sprint(revision)}
	return made
}

// creates returns a load in which so many clients create objects.
func creates(title string, clients int, contentType string, post func(space string) request) func(*driver) {
	return func(d *driver) { d.rate(onlyRow, title, newClients(clients, contentType), post(d.ownNamespace())) }
}

func createCustomResources(d *driver) {
	space, clients := d.ownNamespace(), newClients(16, protobuf)
	kind, spec := custom{prefix + "rules.example.com", "Widget"}, ruledSpec()
	check(kind.define(d.admin, ruledSchema()))
	for _, c := range clients { // each may have another API server
		poll(func() bool { return c.read(kind.path(space), plainJSON) == nil })
	}
	post := func(c *client, _, i int) error {
		return c.RESTClient().Post().AbsPath(kind.path(space)).SetHeader("Content-Type", plainJSON).
			SetHeader("Accept", plainJSON).Body(kind.body(nth("widget", i), spec)).Do(ctx).Error()
	}
	// Kubernetes holds back a creation for 2 s while the definition is new, which the warm-up would not cover.
	poll(func() bool {
		began := time.Now()
		check(post(clients[0], 0, int(serials.Add(1))))
		return time.Since(began) < time.Second
	})
	d.rate(onlyRow, "create custom resource with CEL rules, JSON", clients, post)
}

func createConfigMap(space string) request {
	return func(c *client, _, i int) error {
		return errorOf(c.CoreV1().ConfigMaps(space).Create(ctx, configMap(nth("map", i)), create))
	}
}

func createPod(space string) request {
	shape := largePod("")
	return func(c *client, _, i int) error {
		pod := *shape
		pod.Name = nth("pod", i)
		return errorOf(c.CoreV1().Pods(space).Create(ctx, &pod, create))
	}
}

func (d *driver) createPods(space string, count int) {
	post := createPod(space)
	forEach(d.clients, count, func(c *client, i int) error { return post(c, 0, i) })
}

// rate measures how many requests a second succeed, when each client sends its next as soon as it has an answer.
func (d *driver) rate(row, title string, clients []*client, send request) {
	time.Sleep(rowPause)
	hammer(clients, *duration/warmUpShare, send)
	if len(clients) == 1 {
		title += ", 1 client"
	} else {
		title += fmt.Sprintf(", %d clients", len(clients))
	}
	d.count(row, title, 1, func() []time.Duration { return hammer(clients, *duration, send) })
}

// count prints the rate of the requests whose latencies work returns. Each of them counts for so many.
func (d *driver) count(row, title string, each int, work func() []time.Duration) {
	began, cpu := time.Now(), cpuTime()
	latencies := work()
	ended := time.Now()
	if len(latencies) == 0 {
		log.Fatalf("%s: no request has succeeded", title)
	}
	d.print(row, title, began, ended, cpu, map[string]float64{
		"count":  float64(len(latencies) * each),
		"per_s":  float64(len(latencies)*each) / ended.Sub(began).Seconds(),
		"p50_ms": percentileMs(latencies, 50),
		"p99_ms": percentileMs(latencies, 99),
	}, nil)
}

// hammer sends requests for a while, waits for the last answers, and returns the latencies of the successes.
func hammer(clients []*client, length time.Duration, send request) []time.Duration {
	latencies, end := make([][]time.Duration, len(clients)), time.Now().Add(length)
	var group sync.WaitGroup
	for index, c := range clients {
		group.Go(func() {
			for began := time.Now(); began.Before(end); began = time.Now() {
				if err := send(c, index, int(serials.Add(1))); err != nil {
					noteFailure(err)
				} else {
					latencies[index] = append(latencies[index], time.Since(began))
				}
			}
		})
	}
	group.Wait()
	return slices.Concat(latencies...)
}
