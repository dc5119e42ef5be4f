package bench

import (
	"fmt"
	"os"
	"runtime"
	"testing"
)

// The times are compared with those of the kernel. The wall clock also runs while a hypervisor
// pauses the machine, which counts as neither of them.
func TestOwnThreadCountsWhatOthersTook(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, ok := ownThread()
	if !ok {
		t.Skip("this kernel does not tell how long a thread waits for a processor")
	}
	text, err := os.ReadFile("/proc/thread-self/schedstat")
	if err != nil {
		t.Fatal(err)
	}
	after, _ := ownThread()
	var kernel threadTime
	if _, err := fmt.Sscan(string(text), &kernel.ran, &kernel.queued); err != nil {
		t.Fatal(err)
	}
	if kernel.ran < before.ran || kernel.ran > after.ran || kernel.queued < before.queued || kernel.queued > after.queued {
		t.Errorf("the kernel has %+v between the readings %+v and %+v", kernel, before, after)
	}
	if d := (threadTime{ran: 50, queued: 700}).since(threadTime{ran: 20, queued: 300}); d != 430 {
		t.Errorf("30 ns of running and 400 ns of waiting count as %v", d)
	}
}
