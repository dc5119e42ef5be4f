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

func TestOnlyWaitsAfterALongOneHaveATimeout(t *testing.T) {
	var y Yielder
	now, timeout := time.Second, 0
	for range 2 {
		now += longWait
		if timeout = y.Yield(now); timeout < 1 {
			t.Errorf("after a long wait the timeout is %d", timeout)
		}
		for end := now + 2*timedFor; now < end; now += 200 * time.Microsecond {
			timeout = y.Yield(now)
		}
		if timeout != -1 {
			t.Errorf("after many short waits the timeout is %d", timeout)
		}
	}
}
