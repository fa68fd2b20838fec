// Command locks reads a history of locks and elections from its standard input, one call in JSON on each line, and
// prints porcupine's verdict: Ok, Illegal or Unknown.
//
// A lease may end at any moment, so the model does not say when. It says that holders follow each other in the order
// of their tokens, that one who was seen to have lost the lock never has it again, and that only the holder writes.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const checkTimeout = 5 * time.Minute

// A call is what a client was told about a lock. A write that has no answer has no Returned.
type call struct {
	Lock, Fact     string
	Token          int64
	Found, Written string
	Sent, Returned int64
}

type state struct {
	token  int64 // that of the latest holder
	isHeld bool
	value  string
}

func step(s state, c call) (bool, state) {
	mayHold := c.Token > s.token || (c.Token == s.token && s.isHeld)
	switch c.Fact {
	case "held":
		return mayHold, state{c.Token, true, s.value}
	case "wrote":
		return mayHold && c.Found == s.value, state{c.Token, true, c.Written}
	case "may have written":
		if mayHold {
			s.value = c.Written
		}
	case "lost":
		s.isHeld = s.isHeld && c.Token != s.token
	case "free":
		s.isHeld = false
	default:
		log.Fatalf("unknown fact in %+v", c)
	}
	return true, s
}

var model = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byLock := map[string][]porcupine.Operation{}
		for _, each := range history {
			name := each.Input.(call).Lock
			byLock[name] = append(byLock[name], each)
		}
		return slices.Collect(maps.Values(byLock))
	},
	Init: func() any { return state{} },
	Step: func(s, input, _ any) (bool, any) { return step(s.(state), input.(call)) },
}

func main() {
	var history []porcupine.Operation
	for lines := json.NewDecoder(os.Stdin); lines.More(); {
		next := call{Returned: math.MaxInt64}
		if err := lines.Decode(&next); err != nil {
			log.Fatal(err)
		}
		history = append(history, porcupine.Operation{Input: next, Call: next.Sent, Return: next.Returned})
	}
	fmt.Println(porcupine.CheckOperationsTimeout(model, history, checkTimeout))
}
