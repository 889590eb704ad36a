package main

import (
	"bytes"
	"fmt"
	"log"
	"math/rand"
	"strings"

	"go.etcd.io/etcd/clientv3"
)

// The calls of a batch.
type calls struct {
	machine string
	// "commands" or "queries".
	kind string
	next func() string
	// Occurs once in the result of each call that has succeeded. Parsing the results would take the nodes' CPU time.
	success string
}

// The units of the result are calls, and its latencies are those of batches.
func inBatches(client *clientv3.Client, calls calls) func() result {
	run := overHTTP(client, inTime, func(exchange exchange, _ int) {
		list := make([]string, *batch)
		for position := range list {
			list[position] = calls.next()
		}
		answer := exchange("/machines/"+calls.machine+"/batch", fmt.Sprintf(`{"%s":[%s]}`, calls.kind, strings.Join(list, ",")))
		if _, problem, hasFailed := bytes.Cut(answer, []byte(`"error":`)); hasFailed {
			log.Fatalf("a call has failed: %.500s", problem)
		}
		expect("results of a batch", bytes.Count(answer, []byte(calls.success)), *batch)
	})
	return func() result {
		outcome := run()
		outcome.Units *= *batch
		return outcome
	}
}

func batchPut(client *clientv3.Client) func() result {
	value := values()
	fill(client, value)
	return inBatches(client, calls{"main", "commands", func() string {
		return fmt.Sprintf(`{"put":{"key":"%s","value":"%s"}}`, smallKey(rand.Intn(*objects)), encoded(value())[:*size])
	}, `"revision":`})
}

func batchGet(client *clientv3.Client) func() result {
	fill(client, values())
	return inBatches(client, calls{"main", "queries", func() string {
		return fmt.Sprintf(`{"get":{"key":"%s"}}`, smallKey(rand.Intn(*objects)))
	}, `"key":`})
}

func batchTransfer(client *clientv3.Client) func() result {
	return inBatches(client, calls{*machine, "commands", func() string {
		return `{"function":"transfer","arguments":` + randomTransfer() + "}"
	}, `"result":`})
}
