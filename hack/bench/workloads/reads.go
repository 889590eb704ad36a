package main

import (
	"log"
	"math/rand"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/mvcc/mvccpb"
)

const (
	pageObjects = 500
	// rkv refuses a response of more than 256 MiB.
	maxResponseBytes = 128 << 20
)

func get(client *clientv3.Client) func() result {
	return timed(*callers, func(_, _ int) (int, error) {
		name := key(rand.Intn(*objects))
		answer, err := client.Get(ctx, name)
		if err == nil {
			expect("pairs", len(answer.Kvs), 1)
			expect("key", checkPairs(answer.Kvs, "", *size), name)
		}
		return 1, err
	})
}

// Checks that the keys ascend from `previous`, and returns the last key.
func checkPairs(pairs []*mvccpb.KeyValue, previous string, valueBytes int) string {
	for _, pair := range pairs {
		if string(pair.Key) <= previous {
			log.Fatalf("%s follows %s", pair.Key, previous)
		}
		expect("size of a value", len(pair.Value), valueBytes)
		previous = string(pair.Key)
	}
	return previous
}

// As in Kubernetes, the later pages have the revision of the first.
func listPages(client *clientv3.Client) func() result {
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix))
	return timed(1, func(_, _ int) (int, error) {
		listed, last, revision := 0, prefix, int64(0)
		for hasMore := true; hasMore; {
			page := must(client.Get(ctx, last+"\x00", end, clientv3.WithLimit(pageObjects), clientv3.WithRev(revision)))
			expect("count of a page", int(page.Count), *objects-listed)
			if revision == 0 {
				revision = page.Header.Revision
			}
			listed, last, hasMore = listed+len(page.Kvs), checkPairs(page.Kvs, last, *size), page.More
		}
		expect("listed objects", listed, *objects)
		return listed, nil
	})
}

// Lists as many namespaces as fit into one response: all of them, unless the objects exceed maxResponseBytes.
func listWhole(client *clientv3.Client) func() result {
	included, expected := 0, 0
	for ; included < namespaces; included++ {
		inNamespace := (*objects + namespaces - 1 - included) / namespaces
		if included > 0 && (expected+inNamespace)*(*size) > maxResponseBytes {
			break
		}
		expected += inNamespace
	}
	return timed(1, func(_, _ int) (int, error) {
		pairs := must(client.Get(ctx, prefix, clientv3.WithRange(namespace(included)))).Kvs
		checkPairs(pairs, "", *size)
		expect("listed objects", len(pairs), expected)
		return expected, nil
	})
}

func allKeys(client *clientv3.Client) []*mvccpb.KeyValue {
	pairs := must(client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())).Kvs
	checkPairs(pairs, "", 0)
	expect("listed keys", len(pairs), *objects)
	return pairs
}

func listKeys(client *clientv3.Client) func() result {
	return timed(1, func(_, _ int) (int, error) { return len(allKeys(client)), nil })
}

func count(client *clientv3.Client) func() result {
	return timed(1, func(_, _ int) (int, error) {
		answer := must(client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly()))
		expect("count", int(answer.Count), *objects)
		return 1, nil
	})
}
