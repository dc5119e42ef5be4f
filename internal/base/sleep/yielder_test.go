package sleep

import (
	"testing"
	"time"
)

func TestAWaitEndsBeforeTheRuntimeTakesTheProcessor(t *testing.T) {
	const runtimeLimit = 10 * time.Millisecond
	var y Yielder
	for now := time.Second; now < time.Second+3*runtimeLimit; now += 70 * time.Microsecond {
		timeout := y.Yield(now)
		running := now + time.Duration(timeout)*time.Millisecond - y.yielded
		if timeout < 1 || running < yielderEvery || running >= runtimeLimit {
			t.Fatalf("at %v the timeout is %d ms, which ends %v after the last yield", now, timeout, running)
		}
	}
}
