// Package delivery sends numbered records to a topic, and keeps track of which of them the brokers
// have acknowledged.
//
// The timeout of the Kafka client does not suit a stream of records. It includes the time for which
// a record waits behind others, and it does not apply to a record that may have reached a broker.
// So the client must have none, and a Sender gives up when a partition makes no progress.
package delivery

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	grace         = 3 * time.Second        // the time that the other records get after one has failed
	checkInterval = 100 * time.Millisecond // the time between two checks of the progress
)

// Options are the limits of a Sender.
type Options struct {
	Topic        string        // the client's default topic
	Progress     *Progress     // a hook of the client
	Timeout      time.Duration // the longest time without progress for a partition with records
	LargestBatch int           // the size of the largest batch that the topic accepts, in bytes
}

// Result says what has happened to the records of a Sender.
type Result struct {
	Records, Bytes int64 // the acknowledged records, and the size of their keys and values
	Failed         int64 // all other records; some may be stored nevertheless
	FirstFailed    int   // the lowest number of a failed record
	Last           int   // the number of the last record that was sent
	Err            error // the first error; it is set if a record has failed
}

// Sender sends the records of one goroutine.
type Sender struct {
	client  *kgo.Client
	options Options
	// waiting ends when the Sender gives up on the records that are still in flight.
	waiting  context.Context
	giveUp   context.CancelCauseFunc
	failed   context.Context
	setFail  context.CancelFunc
	watchdog *time.Timer
	idle     chan struct{} // gets a value when inFlight becomes empty

	mu       sync.Mutex
	inFlight []*flight // in the order of sending, from the oldest record without a response on
	movedAt  time.Time // the time of the last result, or at which inFlight got its first record
	sent     int64
	result   Result
}

// flight is a record that was passed to the client.
type flight struct {
	number int
	done   bool
}

// NewSender returns a sender that waits for acknowledgements until ctx ends. The caller must call
// Finish.
func NewSender(ctx context.Context, client *kgo.Client, options Options) *Sender {
	s := &Sender{client: client, options: options, idle: make(chan struct{}, 1)}
	s.waiting, s.giveUp = context.WithCancelCause(ctx)
	s.failed, s.setFail = context.WithCancel(s.waiting)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchdog = time.AfterFunc(checkInterval, s.checkProgress)
	return s
}

// checkProgress gives up if a partition has made no progress for the timeout, and otherwise runs
// again.
func (s *Sender) checkProgress() {
	s.mu.Lock()
	defer s.mu.Unlock()
	waits, err := s.options.Progress.check(s.client, s.options.Topic, s.options.Timeout)
	// Records have no partition until the client has the metadata of the topic.
	if !waits && len(s.inFlight) > 0 && time.Since(s.movedAt) >= s.options.Timeout {
		err = kgo.ErrRecordTimeout
		if _, _, refusal := s.client.PartitionLeader(s.options.Topic, 0); refusal != nil {
			err = fmt.Errorf("%w, last err: %w", err, refusal)
		}
	}
	if err != nil {
		s.giveUp(err)
	} else if s.waiting.Err() == nil {
		s.watchdog.Reset(checkInterval)
	}
}

// Failed returns a context that ends at the first failure. No record should be sent after it.
func (s *Sender) Failed() context.Context { return s.failed }

// Send sends a record in the background. The numbers must be positive and ascend. If the record may
// be too large, Send waits for the result, so that no later record is stored without it.
func (s *Sender) Send(r *kgo.Record, number int) {
	f := &flight{number: number}
	large := sizeBound(r) > s.options.LargestBatch
	s.mu.Lock()
	if len(s.inFlight) == 0 {
		s.movedAt = time.Now()
	}
	s.inFlight = append(s.inFlight, f)
	s.sent++
	s.result.Last = number
	s.mu.Unlock()
	s.client.Produce(s.waiting, r, func(r *kgo.Record, err error) { s.complete(f, r, err) })
	if large {
		s.flush()
	}
}

// sizeBound returns an upper bound for the size of a batch with only this record.
func sizeBound(r *kgo.Record) int {
	const batchOverhead, headerOverhead = 128, 10
	size := batchOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return size
}

// complete records the result of a record.
func (s *Sender) complete(f *flight, r *kgo.Record, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.movedAt = time.Now()
	if err == nil {
		s.options.Progress.noteAcknowledged(r.Partition, s.movedAt)
		s.result.Records++
		s.result.Bytes += int64(len(r.Key) + len(r.Value))
	} else {
		s.failLocked(f.number, err)
	}
	f.done = true
	for len(s.inFlight) > 0 && s.inFlight[0].done {
		s.inFlight = s.inFlight[1:]
	}
	if len(s.inFlight) == 0 {
		select {
		case s.idle <- struct{}{}:
		default:
		}
	}
}

func (s *Sender) failLocked(number int, err error) {
	if s.result.Err != nil {
		s.result.FirstFailed = min(s.result.FirstFailed, number)
		return
	}
	if s.waiting.Err() != nil { // the client knows only that the context has ended
		err = context.Cause(s.waiting)
	}
	s.result.Err = err
	s.result.FirstFailed = number
	s.setFail()
	time.AfterFunc(grace, func() { s.giveUp(err) })
}

// Progress returns the number of acknowledged records, and whether a record waits for a response.
func (s *Sender) Progress() (acknowledged int64, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.result.Records, len(s.inFlight) > 0
}

// flush waits until each record has a result, or the Sender gives up. The flush of the client does
// not wait for a record that is larger than its buffer.
func (s *Sender) flush() {
	_ = s.client.Flush(s.waiting) // Finish reports the records without a result
	for _, waits := s.Progress(); waits && s.waiting.Err() == nil; _, waits = s.Progress() {
		select {
		case <-s.idle:
		case <-s.waiting.Done():
		}
	}
}

// Finish waits for the records in flight, and returns the result.
func (s *Sender) Finish() Result {
	s.flush()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.inFlight) > 0 {
		s.failLocked(s.inFlight[0].number, context.Cause(s.waiting))
	}
	s.giveUp(nil)
	s.watchdog.Stop()
	s.result.Failed = s.sent - s.result.Records
	return s.result
}
