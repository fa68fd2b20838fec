package main

import (
	"cmp"
	"maps"
	"slices"

	"github.com/anishathalye/porcupine"
)

// A state is the keys since a revision, with all earlier states. Other keys of the store raise the revision too, so
// it may jump.
type state struct {
	keys            map[string]keyValue
	since, revision int64
	before          *state
}

var model = porcupine.Model{
	Init: func() any { return &state{keys: map[string]keyValue{}} },
	Step: func(old, input, _ any) (bool, any) { return apply(old.(*state), input.(operation)) },
	Equal: func(a, b any) bool {
		return a.(*state).revision == b.(*state).revision && maps.Equal(a.(*state).keys, b.(*state).keys)
	},
}

func apply(old *state, op operation) (bool, *state) {
	steps, holds, isAnswered := op.Success, true, op.Outcome == "ok"
	for _, each := range op.Compares {
		holds = holds && each.holds(old.keys)
	}
	if !holds {
		steps = op.Failure
	}
	if isAnswered && (holds != op.succeeded() || len(steps) != len(op.Results)) {
		return false, nil
	}
	keys, hasChanged := maps.Clone(old.keys), false
	for at, each := range steps {
		found := each.find(keys)
		if each.Revision != 0 {
			found = each.find(old.at(each.Revision))
		}
		if each.Revision > op.Revision || isAnswered && !slices.Equal(found, op.Results[at]) {
			return false, nil
		}
		switch each.Kind {
		case "put":
			was := keys[each.Key]
			created := cmp.Or(was.CreateRevision, op.Revision)
			keys[each.Key] = keyValue{each.Key, each.Value, op.Revision, created, was.Version + 1, each.Lease}
			hasChanged = true
		case "delete":
			for _, kv := range found {
				delete(keys, kv.Key)
				hasChanged = true
			}
		}
	}
	if hasChanged {
		return op.Revision > old.revision, &state{keys, op.Revision, op.Revision, old}
	}
	return op.Revision >= old.revision, &state{old.keys, old.since, op.Revision, old.before}
}

func (s *state) at(revision int64) map[string]keyValue {
	for s.since > revision {
		s = s.before
	}
	return s.keys
}

func (s step) find(keys map[string]keyValue) (found []keyValue) {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if key == s.Key && s.End == "" || s.Key <= key && key < s.End {
			found = append(found, keys[key])
		}
	}
	return found
}

func (c compare) holds(keys map[string]keyValue) bool {
	kv, exists := keys[c.Key]
	if c.Target == "value" {
		return exists && c.Value == kv.Value
	}
	numbers := map[string]int64{"version": kv.Version, "mod_revision": kv.ModRevision, "create_revision": kv.CreateRevision}
	return c.Value == float64(numbers[c.Target])
}

func (op operation) succeeded() bool { return op.Succeeded == nil || *op.Succeeded }

func hasWritten(op operation) bool {
	steps := op.Success
	if !op.succeeded() {
		steps = op.Failure
	}
	for at, found := range op.Results {
		if at < len(steps) && (steps[at].Kind == "put" || steps[at].Kind == "delete" && len(found) > 0) {
			return true
		}
	}
	return false
}
