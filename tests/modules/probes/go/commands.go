// Replaces the commands of the example map-go. tests/modules/wasi.rs explains them.

package main

import (
	secure "crypto/rand"
	"fmt"
	"math/rand"
	"net"
	"os"
	"strings"
	"time"
)

func run(command []byte) ([]byte, *failure) {
	word, argument, _ := strings.Cut(string(command), " ")
	var seen any
	switch word {
	case "clock":
		seen = time.Now().UnixMilli()
	case "random":
		seen = secure.Text()
	case "generator":
		seen = rand.Uint64()
	case "order":
		var order []int
		for key := range map[int]bool{1: true, 2: true, 3: true, 4: true, 5: true, 6: true, 7: true, 8: true, 9: true} {
			order = append(order, key)
		}
		seen = order
	case "print":
		fmt.Println("printed", argument)
		seen = "done"
	case "file":
		seen = os.WriteFile(argument, nil, 0o600) == nil
	case "socket":
		_, err := net.Dial("tcp", argument)
		seen = err == nil
	case "fail":
		panic("failed " + argument)
	default:
		return nil, &failure{1, "unknown"}
	}
	state[word] = fmt.Sprint(seen)
	return []byte(state[word]), nil
}
