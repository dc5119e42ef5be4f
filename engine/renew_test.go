package engine

import (
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// note uses the state of the open log under tableMu alone, so Renew must wait before it drops that
// state. The test takes the steps of note, and the race detector finds an access that overlaps.
func TestRenewWaitsForAWriteToTheTable(t *testing.T) {
	w, l, _ := keyedWorld(t, compactedConfig, 10)
	defer w.close()
	open := func() *opened {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.mu.o
	}
	l.files.damaged.Store(true)
	l.tableMu.Lock()
	o := open()
	renewed := make(chan error, 1)
	go func() { renewed <- l.Renew() }()
	wait.For(t, "Renew to take the open log", func() bool { return open() == nil })
	l.mu.Lock()
	l.noteStateLocked(o)
	l.mu.Unlock()
	l.tableMu.Unlock()
	if err := <-renewed; err != nil || l.LogEnd() != 0 {
		t.Errorf("the renewed log ends at %d: %v", l.LogEnd(), err)
	}
}
