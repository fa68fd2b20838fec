package main

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"

	"balsa/peers/dial"
)

// watchOnce creates a watch, changes its key, waits for the event and cancels the watch.
func watchOnce(ctx context.Context, member *clientv3.Client, number int64) error {
	changes := member.Watch(ctx, key(number%*keys), clientv3.WithCreatedNotify())
	if created := <-changes; !created.Created {
		return errors.Join(errors.New("a watch was not created"), created.Err())
	}
	if err := put(ctx, member, number); err != nil {
		return err
	}
	return expect("events", int64(len((<-changes).Events)), 1)
}

// connectAndGet reads one key through a new connection, as a short-lived program does.
func connectAndGet(ctx context.Context, member *clientv3.Client, number int64) error {
	client := dial.Client(member.Endpoints()...)
	defer client.Close()
	return get(ctx, client, number)
}
