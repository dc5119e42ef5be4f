// Package wait polls for a condition that a test cannot get as an event, such as the state of
// another process.
package wait

import (
	"errors"
	"testing"
	"time"
)

// Limit ends the wait for a condition that never becomes true. It is far above what a busy machine
// needs, so it makes no statement about speed.
const Limit = 90 * time.Second

// For waits until done returns true, and fails the test after Limit. what names the condition.
func For(t testing.TB, what string, done func() bool) {
	t.Helper()
	ForNoError(t, what, func() error {
		if done() {
			return nil
		}
		return errNotYet
	})
}

var errNotYet = errors.New("it did not happen")

// ForNoError waits until check returns nil. After Limit it fails the test with the last error.
func ForNoError(t testing.TB, what string, check func() error) {
	t.Helper()
	start := time.Now()
	for {
		began := time.Now()
		late := began.Sub(start) > Limit // read before the check, so a pause of the machine gets one more check
		err := check()
		if err == nil {
			return
		}
		if late {
			t.Fatalf("waited %v for %s: %v", Limit, what, err)
		}
		// The pause is a tenth of the time so far. A short wait ends soon, and a long one costs little.
		pause := min(max(time.Since(start)/10, time.Millisecond), 100*time.Millisecond)
		// A costly check, such as one that starts a process, leaves the cores to the others most of the time.
		time.Sleep(max(pause, min(3*time.Since(began), 300*time.Millisecond)))
	}
}
