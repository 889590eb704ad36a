// A stored machine in which owners claim names for some time.
//
// The host keeps the pairs, and undoes the writes of a call that is refused or panics. Keep nothing in global variables.
//
//	claim/NAME        the owner and the end of a claim, as JSON
//	owner/OWNER/NAME  the index by owner
//	ends/TIME/NAME    the index by end, for the timer
package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

const moduleName, version, schema = "claims", "1.0.0", 1

const (
	malformed    = 1
	taken        = 10
	maxSeconds   = 365 * 24 * 3600
	endedPerWake = 100
)

var word = regexp.MustCompile(`^[\w.-]+$`)

type row struct {
	Owner  string `json:"owner"`
	EndsMs uint64 `json:"ends_ms"`
}

func isWord(text string) bool {
	return len(text) <= 100 && word.MatchString(text)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func find(name string) (found row, exists bool) {
	value, exists := get("claim/" + name)
	if exists {
		if err := json.Unmarshal(value, &found); err != nil {
			panic(err)
		}
	}
	return found, exists
}

func indexKeys(name string, claimed row) []string {
	return []string{"owner/" + claimed.Owner + "/" + name, fmt.Sprintf("ends/%020d/%s", claimed.EndsMs, name)}
}

func claim(name string, claimed row) *failure {
	if old, exists := find(name); exists && old.Owner != claimed.Owner {
		return &failure{taken, name + " belongs to " + old.Owner}
	}
	release(name)
	set("claim/"+name, must(json.Marshal(claimed)))
	for _, key := range indexKeys(name, claimed) {
		set(key, nil)
	}
	return nil
}

func release(name string) {
	if old, exists := find(name); exists {
		for _, key := range append(indexKeys(name, old), "claim/"+name) {
			remove(key)
		}
	}
}

func nextEnd() (steadyMs uint64, name string, exists bool) {
	for rest := range keysBelow("ends/", 1) {
		time, name, _ := strings.Cut(rest, "/")
		return must(strconv.ParseUint(time, 10, 64)), name, true
	}
	return 0, "", false
}

func setTimer() {
	steadyMs, _, exists := nextEnd()
	wakeAt(exists, steadyMs)
}

// adopt runs when this module takes over the pairs. Convert them here if their format has changed.
func adopt(_ context, before *description) *failure {
	if before != nil && before.name != moduleName {
		return &failure{malformed, "these are the pairs of " + before.name}
	}
	return nil
}

func apply(now context, command []byte) ([]byte, []event, *failure) {
	var asked struct {
		Op, Name, Owner string
		Seconds         uint64
	}
	isValid := json.Unmarshal(command, &asked) == nil && isWord(asked.Name)
	answer := map[string]string{"name": asked.Name}
	switch {
	case isValid && asked.Op == "claim" && isWord(asked.Owner) && asked.Seconds > 0 && asked.Seconds <= maxSeconds:
		if refused := claim(asked.Name, row{asked.Owner, now.steadyMs + asked.Seconds*1000}); refused != nil {
			return nil, nil, refused
		}
		answer["owner"] = asked.Owner
	case isValid && asked.Op == "release":
		release(asked.Name)
	default:
		return nil, nil, &failure{malformed, "expected claim with name, owner and seconds, or release with name"}
	}
	setTimer()
	return must(json.Marshal(answer)), nil, nil
}

// wake runs at the time of wakeAt. Other calls wait meanwhile, so it ends a bounded number of claims.
func wake(now context) (events []event) {
	for len(events) < endedPerWake {
		steadyMs, name, exists := nextEnd()
		if !exists || steadyMs > now.steadyMs {
			break
		}
		release(name)
		events = append(events, event{name, []byte("ended")})
	}
	setTimer()
	return events
}

// query lists the names of the owner in the request.
func query(_ context, request []byte) ([]byte, *failure) {
	if !isWord(string(request)) {
		return nil, &failure{malformed, "expected the name of an owner"}
	}
	names := []string{}
	for name := range keysBelow("owner/"+string(request)+"/", 100) {
		names = append(names, name)
	}
	return must(json.Marshal(names)), nil
}

// A library needs this function, but never calls it.
func main() {}
