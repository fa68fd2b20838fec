package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

const (
	probeName     = "small-write"
	probeInterval = 200 * time.Millisecond
)

// A result is one line of the output. Began and Ended are seconds since the epoch.
type result struct {
	Group   string             `json:"group"`
	Name    string             `json:"name"`
	Title   string             `json:"title"`
	Began   float64            `json:"began"`
	Ended   float64            `json:"ended"`
	Figures map[string]float64 `json:"figures"`
	Events  map[string]int     `json:"events,omitempty"`
}

type driver struct {
	load     load
	admin    *client   // prepares the loads, and has their informers
	clients  []*client // send the requests of a phase
	prober   *client
	home     string // the namespace of the small write
	observer *observer
}

func newDriver() *driver {
	limit := time.AfterFunc(*timeout, func() { check(fmt.Errorf("the cluster is not ready after %s", *timeout)) })
	defer limit.Stop()
	clients := newClients(10, protobuf)
	d := &driver{admin: clients[0], prober: clients[1], clients: clients[2:]}
	d.home = d.admin.newNamespace("home")
	must(d.admin.CoreV1().ConfigMaps(d.home).Create(ctx, configMap(probeName), create))
	d.observer = newObserver()
	d.observer.untilQuiet()
	return d
}

// ownNamespace creates a namespace that is named after the load.
func (d *driver) ownNamespace() string {
	return d.admin.newNamespace(strings.ReplaceAll(d.load.name, "/", "-"))
}

// measure runs work, which returns when the phase is ready, and counts until the last write that it caused.
func (d *driver) measure(phase, title string, work func()) {
	d.measureUntil(d.observer.untilQuiet, phase, title, work)
}

// measureReads measures work that causes no write.
func (d *driver) measureReads(phase, title string, work func()) {
	d.measureUntil(time.Now, phase, title, work)
}

func (d *driver) measureUntil(end func() time.Time, phase, title string, work func()) {
	d.observer.takeEvents()
	began, cpu := time.Now(), cpuTime()
	stopProbe := repeat(probeInterval, d.smallWrite)
	work()
	ready := time.Now()
	ended := end()
	waits, events := stopProbe(ended), d.observer.takeEvents()
	figures := map[string]float64{
		"seconds":        ended.Sub(began).Seconds(),
		"ready_s":        ready.Sub(began).Seconds(),
		"write_p99_ms":   percentileMs(waits, 99),
		"write_worst_ms": percentileMs(waits, 100),
	}
	if len(events.delays) > 0 {
		figures["scheduled_p50_ms"] = percentileMs(events.delays, 50)
		figures["scheduled_worst_ms"] = percentileMs(events.delays, 100)
	}
	d.print(phase, title, began, ended, cpu, figures, events.reasons)
}

func (d *driver) smallWrite() error {
	body := fmt.Appendf(nil, `{"data":{"at":"%d"}}`, time.Now().UnixNano())
	return errorOf(d.prober.CoreV1().ConfigMaps(d.home).Patch(ctx, probeName, types.MergePatchType, body, patch))
}

func (d *driver) print(
	phase, title string, began, ended time.Time, cpu time.Duration, figures map[string]float64, events map[string]int,
) {
	figures["driver_cpu_s"], figures["failed"] = (cpuTime() - cpu).Seconds(), float64(failed.Swap(0))
	for name, value := range figures {
		figures[name] = math.Round(value*1e3) / 1e3
	}
	line := result{d.load.group, path.Join(d.load.name, phase), title, epoch(began), epoch(ended), figures, events}
	check(json.NewEncoder(os.Stdout).Encode(line))
}

// repeat sends a request at intervals, one at a time. The function that it returns stops that, and gives the
// waits of the requests that were sent until a moment, also of those that failed.
func repeat(interval time.Duration, request func() error) func(time.Time) []time.Duration {
	until, stop := context.WithCancel(ctx)
	var sent []time.Time
	var waits []time.Duration
	var running sync.WaitGroup
	running.Go(func() {
		for until.Err() == nil {
			began := time.Now()
			if err := request(); err != nil {
				noteFailure(err)
			}
			sent, waits = append(sent, began), append(waits, time.Since(began))
			select {
			case <-until.Done():
			case <-time.After(interval - time.Since(began)):
			}
		}
	})
	return func(end time.Time) []time.Duration {
		stop()
		running.Wait()
		count, _ := slices.BinarySearchFunc(sent, end, time.Time.Compare)
		return waits[:count]
	}
}

// percentileMs returns the nearest rank, or 0 without samples.
func percentileMs(samples []time.Duration, percent int) float64 {
	if len(samples) == 0 {
		return 0
	}
	slices.Sort(samples)
	return samples[(len(samples)*percent+99)/100-1].Seconds() * 1e3
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func epoch(moment time.Time) float64 {
	return float64(moment.UnixMicro()) / 1e6
}
