// Command load measures a Kubernetes cluster with client-go, and prints one line of JSON for each phase.
// It shares no code with Balsa, and speaks only to the server of the kubeconfig that it is given.
// It leaves its objects behind, so give it a cluster that is thrown away afterwards.
//
//	client.go       connections, and writes by several clients
//	informer.go     informers that tell when a phase is ready
//	phase.go        the measurement of a phase, with the small write beside it
//	quiet.go        finds the last write that a phase caused
//	pods.go         the load "pods"
//	workloads.go    Jobs, DaemonSets, StatefulSets, and pods with affinities
//	objects.go      namespaces, owned ConfigMaps and large Secrets
//	definitions.go  CustomResourceDefinitions and their objects
//	requests.go     the rates of single requests
//	streams.go      the rates of lists and watches
//	shapes.go       the pods and ConfigMaps that loads have in common
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/klog/v2"
)

var (
	kubeconfig = flag.String("kubeconfig", "", "the cluster to measure (required)")
	chosen     = flag.String("loads", "pods", "loads or groups of them, with commas between")
	onlyNames  = flag.Bool("names", false, "print the group and name of each chosen load, and measure nothing")
	scale      = flag.Float64("scale", 1, "multiplies the numbers of objects")
	withList   = flag.Bool("list", true, "list all Deployments each second during the load pods")
	withGzip   = flag.Bool("gzip", true, "accept compressed answers")
	quietFor   = flag.Duration("quiet", 3*time.Second, "a phase is over when nothing was written for so long")
	duration   = flag.Duration("duration", 2*time.Second, "how long each kind of single request is sent")
	timeout    = flag.Duration("timeout", 30*time.Minute, "give up on a load after so long")

	ctx = context.Background()
	// The names of this run's namespaces and API groups begin with it.
	prefix = "load-" + rand.String(5) + "-"
)

type load struct {
	group, name string
	run         func(*driver)
}

// isCalled tells whether a name is that of the load, of its group, or the part of its name before the slash.
func (l load) isCalled(name string) bool {
	return l.name == name || l.group == name || strings.HasPrefix(l.name, name+"/")
}

// The definitions come last in their group, since they slow down every later deletion of a namespace.
var loads = []load{
	{"pods", "pods", wholeCluster},
	{"others", "jobs", jobs},
	{"others", "daemonsets", daemonSets},
	{"others", "statefulsets", statefulSets},
	{"others", "affinity", affinity},
	{"others", "namespaces", namespaces},
	{"others", "gc", garbage},
	{"others", "secrets", secrets},
	{"others", "crds", definitions},
	{"requests", "lists", lists},
	{"requests", "gets/configmap-64", getConfigMaps},
	{"requests", "gets/pod-16", getPods},
	{"requests", "watches/configmap-100", watchConfigMaps},
	{"requests", "watches/json-100", watchAsJSON},
	{"requests", "watches/pod-10", watchPods},
	{"requests", "updates/pod-status-16", patchStatuses},
	{"requests", "updates/apply-16", applyDeployments},
	{"requests", "creates/configmap-1", creates("create ConfigMap", 1, protobuf, createConfigMap)},
	{"requests", "creates/configmap-64", creates("create ConfigMap", 64, protobuf, createConfigMap)},
	{"requests", "creates/pod-1", creates("create pod", 1, protobuf, createPod)},
	{"requests", "creates/pod-16", creates("create pod", 16, protobuf, createPod)},
	{"requests", "creates/pod-json-16", creates("create pod, JSON", 16, plainJSON, createPod)},
	{"requests", "creates/custom-16", createCustomResources},
}

func main() {
	log.SetFlags(0)
	klog.LogToStderr(false) // then only errors go there, and not a warning for each informer that is stopped
	klog.SetOutput(io.Discard)
	flag.Parse()
	selected := must(choose(strings.Split(*chosen, ",")))
	if *onlyNames {
		for _, each := range selected {
			fmt.Println(each.group, each.name)
		}
		return
	}
	if *kubeconfig == "" || flag.NArg() > 0 || !(*scale > 0) || *duration <= 0 || *quietFor <= 0 {
		log.Fatal("load needs -kubeconfig, takes only flags, and -scale, -duration and -quiet must be above 0")
	}
	d := newDriver()
	for _, each := range selected {
		limit := time.AfterFunc(*timeout, func() { log.Fatalf("%s has not ended within %s", each.name, *timeout) })
		d.load = each
		each.run(d)
		limit.Stop()
	}
}

// choose returns the loads that are named or whose group is, in the order of the table.
func choose(names []string) ([]load, error) {
	for _, name := range names {
		if !slices.ContainsFunc(loads, func(each load) bool { return each.isCalled(name) }) {
			var known []string
			for _, each := range loads {
				known = append(known, fmt.Sprintf("%s (%s)", each.name, each.group))
			}
			return nil, fmt.Errorf("there is no load %q; there are %s", name, strings.Join(known, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(loads), func(each load) bool {
		return !slices.ContainsFunc(names, each.isCalled)
	}), nil
}

func scaled(count int) int {
	return max(1, int(math.Round(float64(count)**scale)))
}

// number writes a count with commas between the thousands.
func number(count int) string {
	if count < 1000 {
		return fmt.Sprint(count)
	}
	return fmt.Sprintf("%s,%03d", number(count/1000), count%1000)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// errorOf drops the answer of a request.
func errorOf[T any](_ T, err error) error {
	return err
}
