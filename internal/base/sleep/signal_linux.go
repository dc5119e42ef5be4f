package sleep

import (
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Signal wakes one goroutine. It behaves like a channel with room for one value.
type Signal struct {
	history
	state  atomic.Uint32
	unpark chan struct{}
}

// Values of Signal.state.
const (
	unset = iota
	set
	inKernel
	parked
)

// Operations of futex(2), with FUTEX_PRIVATE_FLAG.
const (
	futexWait = 128
	futexWake = 129
)

// NewSignal returns a signal that is not set.
func NewSignal() *Signal { return &Signal{unpark: make(chan struct{}, 1)} }

// Set makes the current or the next Wait return. Any goroutine may call it, and it does not block.
func (s *Signal) Set() {
	switch s.state.Swap(set) {
	case inKernel:
		s.futex(futexWake, 1)
	case parked:
		s.unpark <- struct{}{}
	}
}

// Wait returns when the signal is set, and clears it. Only one goroutine may call it.
func (s *Signal) Wait() {
	if s.begin(&spareSignals) {
		if s.state.CompareAndSwap(unset, inKernel) {
			s.futex(futexWait, inKernel)
			s.state.CompareAndSwap(inKernel, unset)
		}
		spareSignals.Add(1)
	}
	if s.state.CompareAndSwap(unset, parked) {
		<-s.unpark
	}
	s.state.Swap(unset)
	s.end()
}

// inKernelFor limits how long a goroutine without work keeps a reserved processor from others.
var inKernelFor = unix.NsecToTimespec(int64(shortWait))

// futex ignores errors: Wait parks if the signal has not come.
func (s *Signal) futex(op, value uintptr) {
	_, _, _ = unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&s.state)), op, value, uintptr(unsafe.Pointer(&inKernelFor)), 0, 0)
}
