package main

import (
	"context"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	probePause  = 5 * time.Millisecond
	settlePause = 2 * time.Second // The members finish the deletion's work in this time.
)

// measureDuringCompaction deletes all keys. It then times small puts until a compaction has freed those keys.
func measureDuringCompaction(member *clientv3.Client) result {
	ctx, cancel := context.WithTimeout(context.Background(), 4*timeout)
	defer cancel()
	if _, err := member.Delete(ctx, prefix, clientv3.WithPrefix()); err != nil {
		log.Fatal(err)
	}
	time.Sleep(settlePause)
	last, err := member.Put(ctx, "/probe", "")
	if err != nil {
		log.Fatal(err)
	}
	compacted := make(chan error)
	go func() {
		_, err := member.Compact(ctx, last.Header.Revision, clientv3.WithCompactPhysical())
		compacted <- err
	}()
	var latencies []time.Duration
	began := time.Now()
	for {
		sent := time.Now()
		if _, err := member.Put(ctx, "/probe", ""); err != nil {
			log.Fatal(err)
		}
		latencies = append(latencies, time.Since(sent))
		select {
		case err := <-compacted:
			if err != nil {
				log.Fatal(err)
			}
			return summarize(time.Since(began), latencies, 0)
		case <-time.After(probePause):
		}
	}
}
