// The world fsm of wit/fsm.wit in the canonical ABI. A function returns the address of its result.

package main

import "bytes"

type entry struct {
	index, term, timeMs, steadyMs, stateSince, seed uint64
	hasCaller                                       bool
	caller                                          list[byte]
	_                                               uint32
	command                                         list[byte]
}

// The bytes of a response, or the code and the message of a failure.
type result struct {
	isFailure uint32
	content   [3]uint32
}

type outcome struct {
	response result
	events   list[[2]list[byte]]
}

type applied struct {
	outcomes list[outcome]
	hasWake  bool
	wakeMs   uint64
}

type description struct {
	name, version list[byte]
	schema        uint32
	readsSchemas  list[uint32]
	protocols     list[list[byte]]
}

func resultOf(response []byte, refused *failure) result {
	if refused != nil {
		message := lendText(refused.message)
		return result{1, [3]uint32{refused.code, message.address, message.length}}
	}
	content := lend(response...)
	return result{0, [3]uint32{content.address, content.length}}
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#describe
func describe() uint32 {
	enter()
	defer leave()
	return lend(description{lendText(name), lendText(version), schema, lend[uint32](schema), lend[list[byte]]()}).address
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#apply
func apply(address, length uint32) uint32 {
	enter()
	defer leave()
	var outcomes []outcome
	for _, next := range (list[entry]{address, length}).slice() {
		outcomes = append(outcomes, outcome{response: resultOf(run(next.command.slice()))})
	}
	return lend(applied{outcomes: lend(outcomes...)}).address
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#query
func query(index, term, timeMs, steadyMs, stateSince, seed uint64, _, _, _, address, length uint32) uint32 {
	enter()
	defer leave()
	var results []result
	for _, request := range (list[list[byte]]{address, length}).slice() {
		results = append(results, resultOf(answer(request.slice())))
	}
	return lend(lend(results...)).address
}

// The open snapshots and restores, by the number that represents each of them.
var (
	buffers    = map[uint32]*bytes.Buffer{}
	lastBuffer uint32
)

func open(content []byte) uint32 {
	lastBuffer++
	buffers[lastBuffer] = bytes.NewBuffer(content)
	return lastBuffer
}

//go:wasmimport [export]rkv:fsm/state-machine@0.2.0 [resource-new]snapshot
func handleOfSnapshot(number uint32) uint32

//go:wasmexport rkv:fsm/state-machine@0.2.0#[constructor]snapshot
func newSnapshot() uint32 {
	enter()
	defer leave()
	return handleOfSnapshot(open(save()))
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#[method]snapshot.read
func readSnapshot(number, maxBytes uint32) uint32 {
	enter()
	defer leave()
	return lend(lend(buffers[number].Next(int(max(maxBytes, 1)))...)).address
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#[dtor]snapshot
func dropSnapshot(number uint32) {
	delete(buffers, number)
}

//go:wasmimport [export]rkv:fsm/state-machine@0.2.0 [resource-new]restore
func handleOfRestore(number uint32) uint32

//go:wasmimport [export]rkv:fsm/state-machine@0.2.0 [resource-rep]restore
func numberOfRestore(handle uint32) uint32

//go:wasmimport [export]rkv:fsm/state-machine@0.2.0 [resource-drop]restore
func releaseRestore(handle uint32)

// The arguments are the fields of a description.
//
//go:wasmexport rkv:fsm/state-machine@0.2.0#[constructor]restore
func newRestore(_, _, _, _, _, _, _, _, _ uint32) uint32 {
	enter()
	defer leave()
	return handleOfRestore(open(nil))
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#[method]restore.write
func writeRestore(number, address, length uint32) uint32 {
	enter()
	defer leave()
	buffers[number].Write(list[byte]{address, length}.slice())
	return lend(result{}).address
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#[static]restore.finish
func finishRestore(handle uint32) uint32 {
	enter()
	defer leave()
	refused := load(buffers[numberOfRestore(handle)].Bytes())
	releaseRestore(handle)
	return lend(resultOf(nil, refused)).address
}

//go:wasmexport rkv:fsm/state-machine@0.2.0#[dtor]restore
func dropRestore(number uint32) {
	delete(buffers, number)
}
