package engine

import (
	"bytes"

	"github.com/millrace/millrace/internal/storage/logstate"
)

// Tools ask for the start of every partition, and consumers validate all their positions after a
// change of the leader. Both need leader epochs, and should not open thousands of idle logs for
// them. So a log keeps its epochs when it closes its files. A log that has not been open since the
// start reads its checkpoint instead.

// closedEpochs are the leader epochs of a closed log. They do not change.
type closedEpochs struct {
	logstate.Epochs
	// verified means that the epochs are those of the open log, which has compared them with its batches.
	verified bool
}

// LogEpochs has the methods of Log for leader epochs, but opens the log only if nothing else helps.
type LogEpochs struct{ l *Log }

// EpochsOf returns the leader epochs of a log.
func EpochsOf(l *Log) LogEpochs { return LogEpochs{l} }

// At is Log.EpochAt. It may use a checkpoint that was not verified, so its result must not decide
// about a truncation.
func (e LogEpochs) At(offset int64) (int32, error) {
	switch closed, isClosed := e.closed(); {
	case !isClosed:
	case closed == nil:
		return -1, e.l.request(jobReadEpochs)
	case closed.verified || closed.At(offset) >= 0:
		return closed.At(offset), nil
	}
	return e.l.EpochAt(offset)
}

// Latest is Log.LatestEpoch.
func (e LogEpochs) Latest() (int32, error) {
	if closed, _ := e.closed(); closed != nil && closed.verified {
		return closed.Latest(), nil
	}
	return e.l.LatestEpoch()
}

// End is Log.EpochEnd.
func (e LogEpochs) End(epoch int32) (found int32, end int64, err error) {
	logEnd := e.l.LogEnd()
	if closed, _ := e.closed(); closed != nil && closed.verified && e.l.LogEnd() == logEnd {
		found, end = closed.End(epoch, logEnd)
		return found, end, nil
	}
	return e.l.EpochEnd(epoch)
}

// closed reports whether the log is closed and in order. The epochs are nil if they are not known.
func (e LogEpochs) closed() (closed *closedEpochs, isClosed bool) {
	l := e.l
	if l.Failed() || l.files.dir.closed.Load() {
		return nil, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.phase != phaseClosed || l.mu.trusted || l.mu.err != nil {
		return nil, false
	}
	return l.mu.closedEpochs, true
}

// readEpochsJob reads the checkpoint of a closed log. If it is missing or damaged, no epoch is known,
// and the caller opens the log.
func (l *Log) readEpochsJob() {
	l.work.Lock()
	closed := new(closedEpochs)
	b, err := readFile(l.files.dir.fs, l.files.path(epochsName))
	if epochs, parseErr := logstate.ParseEpochs(b); err == nil && parseErr == nil && bytes.HasSuffix(b, []byte("\n")) {
		closed.Epochs = epochs
	}
	l.mu.Lock()
	if l.mu.phase == phaseClosed && l.mu.closedEpochs == nil {
		l.mu.closedEpochs = closed
	}
	l.mu.Unlock()
	l.work.Unlock()
	l.mu.endJob(jobReadEpochs, nil)
}
