// The memory that the host and the module share.

package main

import (
	"runtime/debug"
	"unsafe"
)

// The adapter for WASI asks for two pages while Go's runtime starts, before there is a heap.
var (
	earlyPages [2][1 << 13]uint64
	earlyUsed  int
	hasStarted bool
)

// The collector does not see addresses that are numbers. These lists keep their memory alive: the arguments of the
// next call, and all that the last call has used or returned.
var arguments, lent []unsafe.Pointer

//go:wasmimport wasi_snapshot_preview1 adapter_monotonic_clock_set_paused
func pauseClock(isPaused bool)

// While the host allocates arguments, the module must not ask the host for the time. The allocator reads the monotonic
// clock, which the adapter can answer alone. The collector also reads the wall clock, so it runs only between enter
// and leave.
func init() {
	hasStarted = true
	leave()
}

func enter() {
	lent, arguments = arguments, nil
	debug.SetGCPercent(100)
}

func leave() {
	debug.SetGCPercent(-1)
}

//go:wasmexport cabi_realloc
func allocate(old unsafe.Pointer, oldSize, align, size uint32) unsafe.Pointer {
	if !hasStarted {
		earlyUsed++
		return unsafe.Pointer(&earlyPages[earlyUsed-1])
	}
	pauseClock(true)
	defer pauseClock(false)
	memory := unsafe.Pointer(&make([]uint64, size/8+1)[0])
	copy(unsafe.Slice((*byte)(memory), size), unsafe.Slice((*byte)(old), oldSize))
	arguments = append(arguments, memory)
	return memory
}

// A list or a string of the canonical ABI. Its addresses have 32 bits, and Go's have 64.
type list[T any] struct{ address, length uint32 }

func (items list[T]) slice() []T {
	if items.length == 0 {
		return nil
	}
	return unsafe.Slice((*T)(unsafe.Add(nil, items.address)), items.length)
}

// lend gives the host a list, which stays valid until the next call.
func lend[T any](items ...T) list[T] {
	if len(items) == 0 {
		return list[T]{}
	}
	start := unsafe.Pointer(&items[0])
	lent = append(lent, start)
	return list[T]{uint32(uintptr(start)), uint32(len(items))}
}

func lendText(text string) list[byte] {
	return lend([]byte(text)...)
}
