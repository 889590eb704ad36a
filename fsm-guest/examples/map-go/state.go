// A map of texts, with the commands `set` and `delete`.
package main

import "encoding/json"

const name, version, schema = "map", "go", 1

var state = map[string]string{}

type failure struct {
	code    uint32
	message string
}

func answer(key []byte) ([]byte, *failure) {
	if value, exists := state[string(key)]; exists {
		return []byte(value), nil
	}
	return nil, &failure{10, "no such key"}
}

// Marshal sorts the keys, so equal states have equal bytes.
func save() []byte {
	saved, err := json.Marshal(state)
	if err != nil {
		panic(err)
	}
	return saved
}

func load(saved []byte) *failure {
	var loaded map[string]string
	if json.Unmarshal(saved, &loaded) != nil || loaded == nil {
		return &failure{4, "not a snapshot of a map"}
	}
	state = loaded
	return nil
}

// A library needs this function, but never calls it.
func main() {}
