package main

import (
	"fmt"
	"log"
	"sort"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	fanOutWatches = 1000
	// The time of etcd grows with the square of the backlog.
	maxBacklog = 20000
	// How long a watch may lack an event.
	deliveryTimeout = time.Minute
)

// The number of events that each watch has received.
type watches []atomic.Int64

// Spreads the watches over three streams, which the client's round robin sends to different nodes.
func openWatches(client *clientv3.Client, number int, prefix string, hasPrevious bool) watches {
	options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithCreatedNotify()}
	if hasPrevious {
		options = append(options, clientv3.WithPrevKV())
	}
	// A follower may still be applying earlier writes.
	revision := must(client.Get(ctx, "none")).Header.Revision
	options = append(options, clientv3.WithRev(revision+1))
	streams := []clientv3.Watcher{clientv3.NewWatcher(client), clientv3.NewWatcher(client), clientv3.NewWatcher(client)}
	received, members := make(watches, number), map[uint64]bool{}
	for watch := range received {
		responses := streams[watch%len(streams)].Watch(ctx, prefix, options...)
		created := <-responses
		check(created.Err())
		members[created.Header.MemberId] = true
		go func(received *atomic.Int64, last int64) {
			for response := range responses {
				check(response.Err())
				for _, event := range response.Events {
					if event.Kv.ModRevision <= last {
						log.Fatalf("revision %d follows %d", event.Kv.ModRevision, last)
					}
					last = event.Kv.ModRevision
					expect("size of a value", len(event.Kv.Value), *size)
					expect("the event has the previous value", event.PrevKv != nil && len(event.PrevKv.Value) == *size, hasPrevious)
				}
				received.Add(int64(len(response.Events)))
			}
			log.Fatal("a watch has ended")
		}(&received[watch], revision)
	}
	expect("nodes with watches", len(members), len(streams))
	return received
}

// Waits until each watch has exactly this number of events.
func (received watches) await(events int) {
	deadline := time.Now().Add(deliveryTimeout)
	for watch := range received {
		for int(received[watch].Load()) < events && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
		expect("events of a watch", int(received[watch].Load()), events)
	}
}

// Each caller writes once, and then all wait for the watches. Without that, the writers would only build a backlog.
func fanOut(client *clientv3.Client) func() result {
	const watched = "/registry/configmaps/"
	value, watches, written := values(), openWatches(client, fanOutWatches, watched, false), 0
	return timed(1, func(_, _ int) (int, error) {
		written += drive(*callers, first(*callers), func(_, number int) (int, error) {
			_, err := client.Put(ctx, fmt.Sprint(watched, number), value())
			return 1, err
		}).Units
		watches.await(written)
		return *callers * fanOutWatches, nil
	})
}

// A new watch reads the creations of the newest objects from the history.
func catchUp(client *clientv3.Client) func() result {
	backlog := allKeys(client)
	sort.Slice(backlog, func(a, b int) bool { return backlog[a].CreateRevision < backlog[b].CreateRevision })
	if len(backlog) > maxBacklog {
		backlog = backlog[len(backlog)-maxBacklog:]
	}
	return timed(1, func(_, _ int) (int, error) {
		stream := clientv3.NewWatcher(client)
		defer stream.Close()
		received := 0
		for response := range stream.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(backlog[0].CreateRevision)) {
			check(response.Err())
			for _, event := range response.Events {
				expect("revision of an event", event.Kv.ModRevision, backlog[received].CreateRevision)
				expect("size of a value", len(event.Kv.Value), *size)
				if received++; received == len(backlog) {
					return received, nil
				}
			}
		}
		return 0, fmt.Errorf("the watch has ended after %d events", received)
	})
}
