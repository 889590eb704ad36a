// The load generator of the scripts in the parent folder. It runs one workload, with etcd's own client or over HTTP,
// and exits with an error if an answer is wrong.
//
// The generator prepares the workload, prints "ready", and waits for a line on its standard input. It then runs the workload and
// prints the result as JSON. The driver can therefore measure the nodes without the preparation.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// How long a workload may take beyond its duration.
const timeout = 10 * time.Minute

var (
	endpoints = flag.String("endpoints", "", "the nodes, as HOST:PORT with commas")
	target    = flag.String("target", "all", "the nodes that get requests: all, leader or follower")
	callers   = flag.Int("callers", 64, "the number of concurrent requests")
	objects   = flag.Int("objects", 20000, "the number of objects")
	size      = flag.Int("size", 4096, "the size of a value in bytes")
	duration  = flag.Duration("duration", 3*time.Second, "the time of the measurement")
	requests  = flag.Int("requests", math.MaxInt, "ends the measurement after so many requests")
	gateway   = flag.Bool("gateway", false, "over HTTP, use the JSON gateway of etcd instead of the REST API of rkv")
	batch     = flag.Int("batch", 100, "the number of calls in a batch")
	machine   = flag.String("machine", "ledger", "the name of the ledger")
	payees    = flag.Int("payees", 0, "the number of accounts that receive transfers, if not all")
	tolerant  = flag.Bool("tolerant", false, "count failed requests instead of exiting")

	// Not a context with a deadline, for which each request would cost the nodes a timer.
	ctx = context.Background()
)

// A workload prepares itself, and returns the part that is measured.
type workload func(client *clientv3.Client) func() result

var workloads = map[string]workload{
	"create":         create,
	"create-more":    createMore,
	"put":            put,
	"update":         update,
	"update-listing": updateWhileListing,
	"get":            get,
	"list-pages":     listPages,
	"list-whole":     listWhole,
	"list-keys":      listKeys,
	"count":          count,
	"fan-out":        fanOut,
	"catch-up":       catchUp,
	"renew":          renew,
	"renew-once":     renewOnce,
	"http-put":       httpPut,
	"http-get":       httpGet,
	"open-accounts":  openAccounts,
	"transfer":       transfer,
	"batch-put":      batchPut,
	"batch-get":      batchGet,
	"batch-transfer": batchTransfer,
}

type result struct {
	// Requests, objects or events.
	Units   int     `json:"units"`
	Failed  int     `json:"failed"`
	Seconds float64 `json:"seconds"`
	P50     float64 `json:"p50_ms"`
	P99     float64 `json:"p99_ms"`
	// The units of a load that runs beside the measured one.
	Beside int     `json:"beside"`
	CPU    float64 `json:"client_seconds"`
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect[T comparable](what string, found, expected T) {
	if found != expected {
		log.Fatalf("%s: found %v, expected %v", what, found, expected)
	}
}

// Returns once each node has answered, because the client connects in the background.
func connect(nodes []string) *clientv3.Client {
	client := must(clientv3.New(clientv3.Config{Endpoints: nodes}))
	for members := map[uint64]bool{}; len(members) < len(nodes); {
		members[must(client.Get(ctx, "none", clientv3.WithSerializable())).Header.MemberId] = true
	}
	return client
}

func connectToTarget() *clientv3.Client {
	nodes := strings.Split(*endpoints, ",")
	client := connect(nodes)
	if *target == "all" {
		return client
	}
	defer client.Close()
	for ; ; time.Sleep(100 * time.Millisecond) {
		for _, node := range nodes {
			status := must(client.Status(ctx, node))
			if status.Leader != 0 && (status.Leader == status.Header.MemberId) == (*target == "leader") {
				return connect([]string{node})
			}
		}
	}
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

func main() {
	flag.Parse()
	name := flag.Arg(0)
	log.SetFlags(0)
	log.SetPrefix(name + ": ")
	if name == "proxy" {
		proxy(flag.Args()[1:])
		return
	}
	prepare, isKnown := workloads[name]
	if !isKnown {
		log.Fatal("unknown workload")
	}
	time.AfterFunc(*duration+timeout, func() { log.Fatal("timeout") })
	run := prepare(connectToTarget())
	fmt.Println("ready")
	must(bufio.NewReader(os.Stdin).ReadString('\n'))
	begin, cpuBefore := time.Now(), cpuSeconds()
	outcome := run()
	outcome.Seconds, outcome.CPU = time.Since(begin).Seconds(), cpuSeconds()-cpuBefore
	if outcome.Units == 0 {
		log.Fatal("no request was answered")
	}
	check(json.NewEncoder(os.Stdout).Encode(outcome))
}
