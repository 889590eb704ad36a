package main

import "encoding/json"

func run(command []byte) ([]byte, *failure) {
	var parsed struct{ Op, Key, Value *string }
	isValid := json.Unmarshal(command, &parsed) == nil && parsed.Op != nil && parsed.Key != nil
	switch {
	case isValid && *parsed.Op == "set" && parsed.Value != nil:
		state[*parsed.Key] = *parsed.Value
	case isValid && *parsed.Op == "delete":
		delete(state, *parsed.Key)
	default:
		return nil, &failure{1, "expected set or delete"}
	}
	return []byte("ok"), nil
}
