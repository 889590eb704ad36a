// The load generator for etcd's gRPC API, with etcd's own client. Each client has its own connection, and one request at a
// time. The keys, the values and the output are those of ../load.lua.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"sort"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// How long a request may go on after the end of the measurement.
const timeout = 10 * time.Second

var (
	target      = flag.String("target", "", "the node, as HOST:PORT")
	operation   = flag.String("operation", "put", "put, get (linearizable) or stale")
	connections = flag.Int("connections", 1, "the number of clients")
	keys        = flag.Int("keys", 1000, "the number of keys, which must exist for reads")
	duration    = flag.Duration("duration", time.Second, "the time of the measurement")
	seed        = flag.Int64("seed", 0, "decides the order of the keys")

	value = strings.Repeat("v", 64)
)

func send(ctx context.Context, client *clientv3.Client, key string) error {
	var options []clientv3.OpOption
	switch *operation {
	case "put":
		_, err := client.Put(ctx, key, value)
		return err
	case "get":
	case "stale":
		options = append(options, clientv3.WithSerializable())
	default:
		return fmt.Errorf("unknown operation %q", *operation)
	}
	found, err := client.Get(ctx, key, options...)
	if err == nil && found.Count != 1 {
		return errors.New("a key is missing")
	}
	return err
}

// Sends requests until the end, and returns their latencies.
func load(client *clientv3.Client, random *rand.Rand, end time.Time) (latencies []time.Duration) {
	ctx, cancel := context.WithDeadline(context.Background(), end.Add(timeout))
	defer cancel()
	for time.Now().Before(end) {
		key := fmt.Sprintf("key-%012d", random.Intn(*keys))
		sent := time.Now()
		if err := send(ctx, client, key); err != nil {
			log.Fatalf("%s %s: %v", *operation, key, err)
		}
		latencies = append(latencies, time.Since(sent))
	}
	return latencies
}

func connect() *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{*target}, DialTimeout: timeout})
	if err == nil {
		// The client connects in the background, which must not count as latency.
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		_, err = client.Get(ctx, "key")
	}
	if err != nil {
		log.Fatalf("cannot connect to %s: %v", *target, err)
	}
	return client
}

// The user and system CPU time of this process.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatalf("cannot read the CPU time: %v", err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func main() {
	flag.Parse()
	clients := make([]*clientv3.Client, *connections)
	for number := range clients {
		clients[number] = connect()
	}
	begin, cpuBefore, results := time.Now(), cpuTime(), make(chan []time.Duration)
	for number, client := range clients {
		client, random := client, rand.New(rand.NewSource(*seed<<32|int64(number)))
		go func() { results <- load(client, random, begin.Add(*duration)) }()
	}
	var all []time.Duration
	for range clients {
		all = append(all, <-results...)
	}
	elapsed, cpu := time.Since(begin), cpuTime()-cpuBefore
	if len(all) == 0 {
		log.Fatal("no request was answered")
	}
	sort.Slice(all, func(a, b int) bool { return all[a] < all[b] })
	percentile := func(percent int) int64 { return all[(len(all)-1)*percent/100].Microseconds() }
	fmt.Printf(`{"requests":%d,"micros":%d,"p50":%d,"p99":%d,"cpu":%d,"failed":0}`+"\n",
		len(all), elapsed.Microseconds(), percentile(50), percentile(99), cpu.Microseconds())
}
