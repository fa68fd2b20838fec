package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const leaseTTL = 600 // seconds, so that no lease ends during a load

func key(number int64) string {
	return fmt.Sprintf("%s%012d", prefix, number)
}

func expect(what string, found, wanted int64) error {
	if found != wanted {
		return fmt.Errorf("%d %s in place of %d", found, what, wanted)
	}
	return nil
}

var shuffled = sync.OnceValue(func() []int { return rand.New(rand.NewPCG(1, 1)).Perm(int(*keys)) })

// written returns the number of the key that is written at this turn.
func written(turn int64) int64 {
	if *scatter {
		return int64(shuffled()[turn])
	}
	return turn
}

// putSpan writes the next span of keys in one transaction.
func putSpan(ctx context.Context, member *clientv3.Client, number int64) error {
	puts := make([]clientv3.Op, *span)
	for offset := range *span {
		puts[offset] = clientv3.OpPut(key(written((number**span+offset)%*keys)), value(number))
	}
	_, err := member.Txn(ctx).Then(puts...).Commit()
	return err
}

// getEachOfSpan reads the next span of keys in one transaction, with one operation for each key.
func getEachOfSpan(ctx context.Context, member *clientv3.Client, number int64) error {
	gets := make([]clientv3.Op, *span)
	for offset := range *span {
		gets[offset] = clientv3.OpGet(key((number**span + offset) % *keys))
	}
	answer, err := member.Txn(ctx).Then(gets...).Commit()
	if err != nil {
		return err
	}
	return expect("keys", answer.Responses[*span-1].GetResponseRange().Count, 1)
}

// deleteSpan deletes the next span of keys, all of which must exist.
func deleteSpan(ctx context.Context, member *clientv3.Client, number int64) error {
	first := number * *span % *keys
	answer, err := member.Delete(ctx, key(first), clientv3.WithRange(key(first+*span)))
	if err != nil {
		return err
	}
	return expect("deletions", answer.Deleted, *span)
}

// getSpan reads a span of keys that begins anywhere. To a store, a prefix is such a range.
func getSpan(options ...clientv3.OpOption) request {
	return func(ctx context.Context, member *clientv3.Client, _ int64) error {
		first := rand.Int64N(*keys - *span + 1)
		all := append([]clientv3.OpOption{clientv3.WithRange(key(first + *span))}, options...)
		answer, err := member.Get(ctx, key(first), all...)
		if err != nil {
			return err
		}
		return expect("keys", int64(len(answer.Kvs)), *span)
	}
}

// getPage reads the first page of all keys at an old revision, at which all must exist.
func getPage(ctx context.Context, member *clientv3.Client, number int64) error {
	at := clientv3.WithRev(*revision + number%*span)
	answer, err := member.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(page), at)
	if err != nil {
		return err
	}
	if err := expect("keys", int64(len(answer.Kvs)), page); err != nil {
		return err
	}
	return expect("counted keys", answer.Count, *keys)
}

// catchUp watches from the first revision until it has seen as many events as there are keys.
func catchUp(ctx context.Context, member *clientv3.Client, _ int64) error {
	var seen int64
	for answer := range member.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		if seen += int64(len(answer.Events)); seen >= *keys {
			return nil
		}
	}
	return expect("events", seen, *keys)
}

// putWithLease grants a new lease, and attaches a key to it.
func putWithLease(ctx context.Context, member *clientv3.Client, number int64) error {
	lease, err := member.Grant(ctx, leaseTTL)
	if err == nil {
		_, err = member.Put(ctx, key(number), value(number), clientv3.WithLease(lease.ID))
	}
	return err
}

// lock opens a session for each client, and returns a request that takes and releases the lock that all want.
func lock(members []*clientv3.Client) request {
	free := make(chan *concurrency.Mutex, *clients)
	for client := range *clients {
		session, err := concurrency.NewSession(members[client%len(members)], concurrency.WithTTL(leaseTTL))
		if err != nil {
			log.Fatal(err)
		}
		free <- concurrency.NewMutex(session, "/lock")
	}
	var turn atomic.Int64
	return func(ctx context.Context, _ *clientv3.Client, _ int64) error {
		mutex := <-free
		defer func() { free <- mutex }()
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		if now := mutex.Header().Revision; turn.Swap(now) >= now {
			log.Fatalf("the lock had two holders at revision %d", now)
		}
		return mutex.Unlock(ctx)
	}
}
