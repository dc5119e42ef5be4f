package sleep

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestAnAlarmReplacesItsEarlierRequest(t *testing.T) {
	var a Alarm
	rung := make(chan string, 1)
	a.Set(0, nil)
	if a.file != nil {
		t.Error("a cancellation has opened a descriptor")
	}
	a.Set(time.Hour, func() { rung <- "first" })
	a.Set(0, nil)
	var left unix.ItimerSpec
	if err := unix.TimerfdGettime(a.fd, &left); err != nil || left.Value.Nano() != 0 {
		t.Errorf("a cancelled alarm has %v left: %v", left.Value, err)
	}
	for range 2 {
		a.Set(time.Hour, func() { rung <- "first" })
		a.Set(time.Microsecond, func() { rung <- "second" })
		if got := <-rung; got != "second" {
			t.Errorf("the %s job has run", got)
		}
	}
	a.Close()
	a.Set(time.Microsecond, func() { rung <- "third" })
	if a.job != nil {
		t.Error("a closed alarm takes a job")
	}
}
