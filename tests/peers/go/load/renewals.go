package main

import (
	"context"
	"log"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const granters = 100 // This many leases are granted at once.

func grantLeases(member *clientv3.Client) []int64 {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	ids := make([]int64, *leases)
	var group sync.WaitGroup
	for first := range granters {
		group.Go(func() {
			for number := first; number < len(ids); number += granters {
				lease, err := member.Grant(ctx, leaseTTL)
				if err != nil {
					log.Fatal(err)
				}
				ids[number] = int64(lease.ID)
			}
		})
	}
	group.Wait()
	return ids
}

// renew returns a request that renews the next lease on a stream of its own.
func renew(ids []int64) request {
	return func(ctx context.Context, member *clientv3.Client, number int64) error {
		_, err := member.KeepAliveOnce(ctx, clientv3.LeaseID(ids[number%int64(len(ids))]))
		return err
	}
}

// measureStreams gives each client one stream and a share of the leases. Like the KeepAlive of etcd's library, a
// client sends all its renewals without waiting. It starts again once they are answered.
func measureStreams(members []*clientv3.Client, ids []int64) result {
	ctx, cancel := context.WithTimeout(context.Background(), *duration+timeout)
	defer cancel()
	var done atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for client := range *clients {
		share := ids[client*len(ids) / *clients : (client+1)*len(ids) / *clients]
		stream, err := pb.NewLeaseClient(members[client%len(members)].ActiveConnection()).LeaseKeepAlive(ctx)
		if err != nil {
			log.Fatal(err)
		}
		group.Go(func() {
			for time.Since(began) < *duration {
				renewAll(stream, share)
				done.Add(int64(len(share)))
			}
		})
	}
	group.Wait()
	return result{PerS: float64(done.Load()) / time.Since(began).Seconds(), Done: int(done.Load())}
}

func renewAll(stream pb.Lease_LeaseKeepAliveClient, ids []int64) {
	var sender sync.WaitGroup
	sender.Go(func() {
		for _, id := range ids {
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
				log.Fatal(err)
			}
		}
	})
	for _, id := range ids {
		if answer, err := stream.Recv(); err != nil || answer.ID != id || answer.TTL != leaseTTL {
			log.Fatalf("the renewal of lease %d was answered with %v, %v", id, answer, err)
		}
	}
	sender.Wait()
}
