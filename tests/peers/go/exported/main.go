// Command exported reads the histories that `balsa chaos --history` writes, and prints for each what porcupine says
// of its operations on keys: Ok, Illegal or Unknown.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const checkTimeout = 5 * time.Minute

type keyValue struct {
	Key, Value     string
	ModRevision    int64 `json:"mod_revision"`
	CreateRevision int64 `json:"create_revision"`
	Version, Lease int64
}

type step struct {
	Kind, Key, End, Value string
	Revision, Lease       int64
}

type compare struct {
	Key, Target string
	Value       any
}

type operation struct {
	Kind, Outcome    string
	Called, Returned float64
	Compares         []compare
	Success, Failure []step
	Serializable     bool
	Succeeded        *bool
	Results          [][]keyValue
	Revision         int64
}

type history struct {
	Format          int
	Operations      []operation
	WatchedRevision int64 `json:"watched_revision"`
	Watches         []struct {
		Responses []struct {
			At     float64
			Events []struct{ Kv keyValue }
		}
	}
}

func main() {
	for decoder := json.NewDecoder(os.Stdin); ; {
		var each history
		if err := decoder.Decode(&each); err == io.EOF {
			return
		} else if err != nil || each.Format != 1 {
			log.Fatal("not a history of format 1: ", err)
		}
		fmt.Println(porcupine.CheckOperationsTimeout(model, settle(each), checkTimeout))
	}
}

// settle returns the operations to be ordered. A write without an answer has happened if somebody saw its value, and
// else it has not. A deletion that a watch shows and no write explains is an operation of its own, as when a lease ends.
func settle(h history) (known []porcupine.Operation) {
	add := func(each operation, from, to float64) {
		if each.Revision <= h.WatchedRevision {
			known = append(known, porcupine.Operation{Input: each, Call: int64(from * 1e9), Return: int64(to * 1e9)})
		}
	}
	seenAt := map[keyValue]float64{}
	see := func(kv keyValue, at float64) {
		if before, isSeen := seenAt[kv]; !isSeen || at < before {
			seenAt[kv] = at
		}
	}
	for _, watch := range h.Watches {
		for _, response := range watch.Responses {
			for _, event := range response.Events {
				see(event.Kv, response.At)
			}
		}
	}
	for _, each := range h.Operations {
		for _, kv := range slices.Concat(each.Results...) {
			see(kv, each.Returned)
		}
	}
	byValue, isWritten := map[string]keyValue{}, map[int64]bool{}
	for kv := range seenAt {
		byValue[kv.Value] = kv
	}
	for _, each := range h.Operations {
		if each.Kind != "kv" || each.Serializable {
			continue
		}
		if each.Outcome == "ok" {
			isWritten[each.Revision] = isWritten[each.Revision] || hasWritten(each)
			add(each, each.Called, each.Returned)
		} else if each.Outcome == "" {
			for _, one := range slices.Concat(each.Success, each.Failure) {
				if kv, isSeen := byValue[one.Value]; isSeen && one.Kind == "put" {
					each.Revision, isWritten[kv.ModRevision] = kv.ModRevision, true
					add(each, each.Called, math.Max(each.Called, seenAt[kv]))
					break
				}
			}
		}
	}
	for _, each := range h.Operations {
		if each.Serializable && each.Outcome == "ok" { // it may be old, and has to be right for its revision
			add(each, earliest(known, each.Revision, each.Returned), each.Returned)
		}
	}
	deletions, deletedBy := map[int64][]step{}, map[int64]float64{}
	for kv, at := range seenAt {
		if kv.Version == 0 && !isWritten[kv.ModRevision] {
			deletions[kv.ModRevision] = append(deletions[kv.ModRevision], step{Kind: "delete", Key: kv.Key})
			deletedBy[kv.ModRevision] = at
		}
	}
	for revision, steps := range deletions {
		add(operation{Success: steps, Revision: revision}, earliest(known, revision, deletedBy[revision]), deletedBy[revision])
	}
	return known
}

// earliest returns the last time at which an operation was sent that still came before a revision.
func earliest(known []porcupine.Operation, revision int64, latest float64) (at float64) {
	for _, each := range known {
		if input := each.Input.(operation); input.Revision < revision && input.Called <= latest {
			at = math.Max(at, input.Called)
		}
	}
	return at
}
