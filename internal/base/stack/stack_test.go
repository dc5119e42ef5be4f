package stack

import (
	"runtime/debug"
	"testing"
	"unsafe"
)

//go:noinline
func descend(kib int) {
	var frame [1 << 10]byte
	use(frame[:])
	if kib > 1 {
		descend(kib - 1)
	}
}

func TestDeepCallsDoNotMoveAGrownStack(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection would shrink the stack
	moves := func(prepare func()) bool {
		moved := make(chan bool)
		go func() {
			var local byte
			prepare()
			before := uintptr(unsafe.Pointer(&local))
			descend(20)
			moved <- uintptr(unsafe.Pointer(&local)) != before
		}()
		return <-moved
	}
	if plain, grown := moves(func() {}), moves(Grow); !plain || grown {
		t.Errorf("the stack has moved without Grow: %v, after Grow: %v; want true and false", plain, grown)
	}
}
