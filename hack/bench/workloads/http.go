package main

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand"
	"net"
	"net/http"

	"go.etcd.io/etcd/clientv3"
)

// Sends a POST with this body, or a GET if the body is empty. Returns the response's body.
type exchange func(path, body string) []byte

// Gives each caller a connection to the client's first node. The requests have no headers beyond those of wrk.
func overHTTP(client *clientv3.Client, proceed func() func(int) bool, send func(exchange exchange, number int)) func() result {
	node := client.Endpoints()[0]
	exchanges := make([]exchange, *callers)
	for caller := range exchanges {
		connection := must(net.Dial("tcp", node))
		reader := bufio.NewReader(connection)
		exchanges[caller] = func(path, body string) []byte {
			if body == "" {
				must(fmt.Fprintf(connection, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", path, node))
			} else {
				must(fmt.Fprintf(connection, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", path, node, len(body), body))
			}
			response := must(http.ReadResponse(reader, nil))
			answer := must(io.ReadAll(response.Body))
			if response.StatusCode != http.StatusOK {
				check(fmt.Errorf("%s: %s %s", path, response.Status, answer))
			}
			return answer
		}
	}
	return func() result {
		return drive(*callers, proceed(), func(caller, number int) (int, error) {
			send(exchanges[caller], number)
			return 1, nil
		})
	}
}

func eachObject() func(int) bool {
	return first(*objects)
}

func smallKey(object int) string {
	return fmt.Sprintf("key-%012d", object)
}

func encoded(text string) string {
	return base64.StdEncoding.EncodeToString([]byte(text))
}

func putOverHTTP(exchange exchange, key, value string) {
	if *gateway {
		exchange("/v3/kv/put", fmt.Sprintf(`{"key":"%s","value":"%s"}`, encoded(key), encoded(value)))
	} else {
		exchange("/keys/"+key, value)
	}
}

// Creates the small keys, unless an earlier workload has.
func fill(client *clientv3.Client, value func() string) {
	if must(client.Get(ctx, "key-", clientv3.WithPrefix(), clientv3.WithCountOnly())).Count < int64(*objects) {
		overHTTP(client, eachObject, func(exchange exchange, object int) { putOverHTTP(exchange, smallKey(object), value()) })()
	}
}

func httpPut(client *clientv3.Client) func() result {
	value := values()
	fill(client, value)
	return overHTTP(client, inTimeAndQuota, func(exchange exchange, _ int) {
		putOverHTTP(exchange, smallKey(rand.Intn(*objects)), value())
	})
}

func httpGet(client *clientv3.Client) func() result {
	fill(client, values())
	return overHTTP(client, inTime, func(exchange exchange, _ int) {
		key := smallKey(rand.Intn(*objects))
		if *gateway {
			expect("the response has the value", len(exchange("/v3/kv/range", fmt.Sprintf(`{"key":"%s"}`, encoded(key)))) > *size, true)
		} else {
			expect("size of a value", len(exchange("/keys/"+key, "")), *size)
		}
	})
}

// The names of the accounts begin at 1, as in ../postgres.py.
func openAccounts(client *clientv3.Client) func() result {
	commands := "/machines/" + *machine + "/commands/"
	return overHTTP(client, eachObject, func(exchange exchange, number int) {
		exchange(commands+"open", fmt.Sprintf(`{"account":"%d"}`, number+1))
		exchange(commands+"deposit", fmt.Sprintf(`{"account":"%d","amount":1000000}`, number+1))
	})
}

// Any account but the payee pays.
func randomTransfer() string {
	to := rand.Intn(*objects)
	if *payees > 0 {
		to %= *payees
	}
	from := (to + 1 + rand.Intn(*objects-1)) % *objects
	return fmt.Sprintf(`{"from":"%d","to":"%d","amount":1}`, from+1, to+1)
}

func transfer(client *clientv3.Client) func() result {
	path := "/machines/" + *machine + "/commands/transfer"
	return overHTTP(client, inTime, func(exchange exchange, _ int) { exchange(path, randomTransfer()) })
}
