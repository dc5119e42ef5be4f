package quorum

import "time"

// writePatience is the time for which a voter waits for a write before it continues with a backlog.
const writePatience = 10 * time.Millisecond

// impatientTransport is a Transport of a node that does not always wait for its disk. With other
// transports the voter waits for each write.
type impatientTransport interface {
	// AvoidsSlowDisks is called before each write.
	AvoidsSlowDisks() bool
}

// runWrite implements environment.runWrite.
func (q *Quorum) runWrite(job func()) (ended bool) {
	if t, ok := q.options.Transport.(impatientTransport); !ok || !t.AvoidsSlowDisks() {
		job()
		return true
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		job()
	}()
	patience := time.NewTimer(writePatience)
	defer patience.Stop()
	select {
	case <-done:
		return true
	case <-patience.C:
		q.writeDone = done
		return false
	}
}

// awaitWrite implements environment.awaitWrite.
func (q *Quorum) awaitWrite() {
	<-q.writeDone
	q.writeDone = nil
}
