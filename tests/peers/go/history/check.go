package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const checkTimeout = 5 * time.Minute

type kind int

const (
	get kind = iota
	put
	compareAndSwap
)

// A call is one request with its answer. The value of a get is the one that it has read.
type call struct {
	client                 int
	kind                   kind
	key, value, expected   string
	sent, returned         int64
	isAnswered, hasWritten bool
	revision               int64
}

type event struct {
	key, value       string
	revision, seenAt int64
}

type verdict struct {
	Calls      int      `json:"calls"`
	Unanswered int      `json:"unanswered"`
	Writes     int      `json:"writes"`
	Violations []string `json:"violations"`
}

// register is the model of one key. Its state is the key's value, which is empty while the key does not exist.
var register = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		for _, each := range history {
			key := each.Input.(call).key
			byKey[key] = append(byKey[key], each)
		}
		return slices.Collect(maps.Values(byKey))
	},
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		c := input.(call)
		switch matches := state != "" && state == c.expected; {
		case c.kind == get:
			return state == c.value, state
		case c.hasWritten:
			return c.kind == put || matches, c.value
		default:
			return !matches, state
		}
	},
}

func check(calls []call, logs [][]event) verdict {
	found := verdict{Calls: len(calls), Writes: len(logs[0]), Violations: []string{}}
	for _, each := range calls {
		if !each.isAnswered {
			found.Unanswered++
		}
	}
	known := settle(calls, logs[0])
	for _, err := range []error{checkWatches(known, logs), checkRevisions(known), checkLinearizable(known)} {
		if err != nil {
			found.Violations = append(found.Violations, err.Error())
		}
	}
	return found
}

// settle decides the calls without an answer by the watch: one whose value it shows has written before that event,
// and any other has had no effect.
func settle(calls []call, events []event) (known []call) {
	byValue := map[string]event{}
	for _, each := range events {
		byValue[each.value] = each
	}
	for _, each := range calls {
		if seen, isSeen := byValue[each.value]; !each.isAnswered && each.kind != get && isSeen {
			each.isAnswered, each.hasWritten, each.revision, each.returned = true, true, seen.revision, seen.seenAt
		}
		if each.isAnswered {
			known = append(known, each)
		}
	}
	return known
}

// checkWatches requires that every watch has shown exactly the writes, one for each revision from the store's first.
func checkWatches(calls []call, logs [][]event) error {
	writes := slices.DeleteFunc(slices.Clone(calls), func(c call) bool { return !c.hasWritten })
	slices.SortFunc(writes, func(a, b call) int { return cmp.Compare(a.revision, b.revision) })
	for member, events := range logs {
		if len(events) != len(writes) {
			return fmt.Errorf("watch %d has %d events for %d writes", member, len(events), len(writes))
		}
		for at, seen := range events {
			write := writes[at]
			if seen.revision != int64(at+2) || seen != (event{write.key, write.value, write.revision, seen.seenAt}) {
				return fmt.Errorf("watch %d has %+v for the write %+v", member, seen, write)
			}
		}
	}
	return nil
}

// checkRevisions requires, across all keys, that no answer has a lower revision than one that came before its call.
func checkRevisions(calls []call) error {
	bySending := slices.SortedFunc(slices.Values(calls), func(a, b call) int { return cmp.Compare(a.sent, b.sent) })
	byReturn := slices.SortedFunc(slices.Values(calls), func(a, b call) int { return cmp.Compare(a.returned, b.returned) })
	var highest int64
	for _, each := range bySending {
		for ; len(byReturn) > 0 && byReturn[0].returned < each.sent; byReturn = byReturn[1:] {
			highest = max(highest, byReturn[0].revision)
		}
		if each.revision < highest {
			return fmt.Errorf("the revision went back from %d in %+v", highest, each)
		}
	}
	return nil
}

func checkLinearizable(calls []call) error {
	var history []porcupine.Operation
	for _, each := range calls {
		history = append(history, porcupine.Operation{
			ClientId: each.client, Input: each, Call: each.sent, Return: each.returned,
		})
	}
	if outcome := porcupine.CheckOperationsTimeout(register, history, checkTimeout); outcome != porcupine.Ok {
		return fmt.Errorf("porcupine says %s", outcome)
	}
	return nil
}
