package main

import (
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

const (
	chunkBytes = 64 << 10
	// In each direction of a connection. A sender that exceeds the bound waits, as it would for TCP's window.
	chunksInFlight = 4096
)

var roundTrip = flag.Duration("round-trip", 0, "the delay that the proxy adds, half of it in each direction")

// Forwards connections for each route LISTEN=TARGET, until the standard input ends.
func proxy(routes []string) {
	for _, route := range routes {
		address, target, _ := strings.Cut(route, "=")
		listener := must(net.Listen("tcp", address))
		go func() {
			for {
				go forward(must(listener.Accept()), target)
			}
		}()
	}
	fmt.Println("ready")
	must(io.Copy(io.Discard, os.Stdin))
}

func forward(caller net.Conn, target string) {
	node, err := net.Dial("tcp", target)
	if err != nil {
		caller.Close()
		return
	}
	go delay(caller, node)
	delay(node, caller)
}

// Each chunk is delayed from its own arrival, so a pipeline of messages stays a pipeline.
func delay(from, to net.Conn) {
	type chunk struct {
		bytes []byte
		due   time.Time
	}
	chunks := make(chan chunk, chunksInFlight)
	go func() {
		defer close(chunks)
		buffer := make([]byte, chunkBytes)
		for {
			length, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{append([]byte(nil), buffer[:length]...), time.Now().Add(*roundTrip / 2)}
		}
	}()
	for next := range chunks {
		time.Sleep(time.Until(next.due))
		if _, err := to.Write(next.bytes); err != nil {
			from.Close()
		}
	}
	to.Close()
}
