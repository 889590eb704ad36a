// The world stored of wit/stored/stored.wit in the canonical ABI. An export returns the address of its result, and an
// import writes its result to the address in its last argument.

package main

import (
	"iter"
	"runtime/debug"
	"unsafe"
)

// context has the position and the time of a log entry. Measure lifetimes with steadyMs.
type context struct {
	index, timeMs, steadyMs, seed uint64
	// Empty while authentication is off.
	caller string
}

type description struct {
	name   string
	schema uint32
}

// failure refuses a call.
type failure struct {
	code    uint32
	message string
}

type event struct {
	key  string
	data []byte
}

//go:wasmimport rkv:stored/state@0.1.0 get
func hostGet(key, keyLength uint32, result unsafe.Pointer)

//go:wasmimport rkv:stored/state@0.1.0 set
func hostSet(key, keyLength, value, valueLength uint32)

//go:wasmimport rkv:stored/state@0.1.0 delete
func hostDelete(key, keyLength uint32)

//go:wasmimport rkv:stored/state@0.1.0 scan
func hostScan(start, startLength uint32, hasEnd bool, end, endLength uint32, backwards bool, maxPairs, maxBytes uint32, result unsafe.Pointer)

// wakeAt sets the steady time at which wake runs next, or clears it.
//
//go:wasmimport rkv:stored/state@0.1.0 wake-at
func wakeAt(isSet bool, steadyMs uint64)

// receive calls an import for which the host allocates. The collector must not run meanwhile.
func receive[T any](call func(result unsafe.Pointer)) T {
	result := lend(*new(T))
	percent := debug.SetGCPercent(-1)
	call(unsafe.Pointer(&result.slice()[0]))
	debug.SetGCPercent(percent)
	return result.slice()[0]
}

func get(key string) (value []byte, exists bool) {
	type option struct {
		exists bool
		value  list[byte]
	}
	name := lendText(key)
	found := receive[option](func(result unsafe.Pointer) { hostGet(name.address, name.length, result) })
	return found.value.slice(), found.exists
}

func set(key string, value []byte) {
	name, content := lendText(key), lend(value...)
	hostSet(name.address, name.length, content.address, content.length)
}

func remove(key string) {
	name := lendText(key)
	hostDelete(name.address, name.length)
}

// keysBelow yields the rest of each key that begins with the prefix, in order.
func keysBelow(prefix string, pageSize uint32) iter.Seq[string] {
	type page struct {
		pairs list[[2]list[byte]]
		more  bool
	}
	return func(yield func(string) bool) {
		start, end := lendText(prefix), lendText(prefix+"\xff")
		for more := true; more; {
			found := receive[page](func(result unsafe.Pointer) {
				hostScan(start.address, start.length, true, end.address, end.length, false, pageSize, 1<<20, result)
			})
			for _, pair := range found.pairs.slice() {
				key := string(pair[0].slice())
				if !yield(key[len(prefix):]) {
					return
				}
				start = lendText(key + "\x00")
			}
			more = found.more
		}
	}
}

type rawContext struct {
	index, term, timeMs, steadyMs, stateSince, seed uint64
	hasCaller                                       bool
	caller                                          list[byte]
	_                                               uint32
}

func (raw rawContext) context() context {
	now := context{index: raw.index, timeMs: raw.timeMs, steadyMs: raw.steadyMs, seed: raw.seed}
	if raw.hasCaller {
		now.caller = string(raw.caller.slice())
	}
	return now
}

type rawDescription struct {
	name, version list[byte]
	schema        uint32
	readsSchemas  list[uint32]
	protocols     list[list[byte]]
}

// resultOf lends the fields of a success, or else a failure.
func resultOf(refused *failure, fields ...uint32) uint32 {
	if refused != nil {
		message := lendText(refused.message)
		return lend(1, refused.code, message.address, message.length, 0).address
	}
	var result [5]uint32
	copy(result[1:], fields)
	return lend(result).address
}

func lendEvents(events []event) list[[2]list[byte]] {
	var raw [][2]list[byte]
	for _, next := range events {
		raw = append(raw, [2]list[byte]{lendText(next.key), lend(next.data...)})
	}
	return lend(raw...)
}

//go:wasmexport rkv:stored/machine@0.1.0#describe
func exportedDescribe() uint32 {
	enter()
	defer leave()
	return lend(rawDescription{lendText(moduleName), lendText(version), schema, lend[uint32](schema), lend[list[byte]]()}).address
}

// The arguments are too many for registers, so they are in memory.
//
//go:wasmexport rkv:stored/machine@0.1.0#adopt
func exportedAdopt(address uint32) uint32 {
	enter()
	defer leave()
	type arguments struct {
		now       rawContext
		hasBefore bool
		before    rawDescription
	}
	given := list[arguments]{address, 1}.slice()[0]
	var before *description
	if given.hasBefore {
		before = &description{string(given.before.name.slice()), given.before.schema}
	}
	return resultOf(adopt(given.now.context(), before))
}

//go:wasmexport rkv:stored/machine@0.1.0#apply
func exportedApply(index, term, timeMs, steadyMs, stateSince, seed uint64, hasCaller bool, caller, callerLength, address, length uint32) uint32 {
	enter()
	defer leave()
	now := rawContext{index, term, timeMs, steadyMs, stateSince, seed, hasCaller, list[byte]{caller, callerLength}, 0}
	response, events, refused := apply(now.context(), list[byte]{address, length}.slice())
	answer, raw := lend(response...), lendEvents(events)
	return resultOf(refused, answer.address, answer.length, raw.address, raw.length)
}

//go:wasmexport rkv:stored/machine@0.1.0#wake
func exportedWake(index, term, timeMs, steadyMs, stateSince, seed uint64, _, _, _, _ uint32) uint32 {
	enter()
	defer leave()
	return lend(lendEvents(wake(context{index: index, timeMs: timeMs, steadyMs: steadyMs, seed: seed}))).address
}

//go:wasmexport rkv:stored/machine@0.1.0#query
func exportedQuery(index, term, timeMs, steadyMs, stateSince, seed uint64, hasCaller bool, caller, callerLength, address, length uint32) uint32 {
	enter()
	defer leave()
	now := rawContext{index, term, timeMs, steadyMs, stateSince, seed, hasCaller, list[byte]{caller, callerLength}, 0}
	response, refused := query(now.context(), list[byte]{address, length}.slice())
	answer := lend(response...)
	return resultOf(refused, answer.address, answer.length)
}
