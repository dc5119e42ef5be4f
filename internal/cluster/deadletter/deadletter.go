// Package deadletter writes the records that a share group has given up to its dead letter topic
// (KIP-1191). A letter has headers that name its record, and on request a copy of that record.
//
// A letter is written at least once. The writer repeats it as long as the topic has no leader or
// too few replicas. If the settings do not allow the topic, or if the topic refuses the letter, the
// writer logs an error and goes on with the next one. Otherwise the share partition would stop.
package deadletter

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that a Writer uses.
type Options struct {
	NodeID int32
	Config *config.Config
	Image  func() *meta.Image // returns the newest cluster image
	Table  *replica.Table
	Now    func() int64 // ms on a monotonic clock
	Wall   func() int64 // ms since 1970
	Log    *slog.Logger
	// Call sends a request to another node.
	Call nodecall.Func
	// CreateTopic creates a topic that accepts dead letters. done runs when this node has it.
	CreateTopic func(name string, done func(error))
}

// Job has the dead letters of one share partition.
type Job struct {
	Group   string
	Source  *replica.Partition
	Letters []share.DeadLetter // ascending
	Topic   string
	Copy    bool // a letter has the key, the value and the headers of its record

	// Cancelled reports that the share partition is dropped. The next leader sends the letters
	// then.
	Cancelled func() bool
	// Done is called when all letters are written or given up, unless the job is cancelled.
	Done func()
}

const (
	// attemptsAtOnce limits the memory for batches that are read and built.
	attemptsAtOnce = 8
	firstPause     = 50 * time.Millisecond
	maxPause       = 5 * time.Second
)

// Writer runs jobs, each on a goroutine of its own.
type Writer struct {
	o       Options
	turns   chan struct{} // the channel has an element for each attempt in progress
	stop    chan struct{}
	running sync.WaitGroup

	written, lost atomic.Int64

	mu       sync.Mutex
	stopped  bool
	loggedAt int64 // time of the last message about a failure; 0: none
}

// NewWriter returns a writer. It has no goroutine before its first job.
func NewWriter(o Options) *Writer {
	return &Writer{o: o, turns: make(chan struct{}, attemptsAtOnce), stop: make(chan struct{})}
}

// Counts returns the numbers of letters that were written, and that were given up.
func (w *Writer) Counts() (written, lost int64) { return w.written.Load(), w.lost.Load() }

// Send starts a job. It does not block.
func (w *Writer) Send(job *Job) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped {
		w.running.Go(func() { w.run(job) })
	}
}

// Stop cancels all jobs and waits for their end.
func (w *Writer) Stop() {
	w.mu.Lock()
	if !w.stopped {
		w.stopped = true
		close(w.stop)
	}
	w.mu.Unlock()
	w.running.Wait()
}

// errStopped ends an attempt when the writer stops.
var errStopped = errors.New("the broker shuts down")

// refusal is an error after which the letters are given up.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// download is the error of an attempt that needs a record from the bucket. The job waits without a
// turn until the channel is closed, so that a failing bucket does not stop the other jobs.
type download chan struct{}

func (download) Error() string { return replica.ErrRemote.Error() }

func (w *Writer) run(job *Job) {
	unsent := lettersOf(job.Letters)
	for pause := firstPause; !job.Cancelled(); {
		select {
		case w.turns <- struct{}{}:
		case <-w.stop:
			return
		}
		done, err := w.attempt(job, unsent)
		<-w.turns
		unsent = unsent[done:]
		if ended, ok := errors.AsType[download](err); ok {
			select {
			case <-ended:
				continue
			case <-w.stop:
				return
			}
		}
		switch {
		case errors.As(err, new(refusal)):
			w.lose(job, len(unsent), err)
			fallthrough
		case err == nil:
			job.Done()
			return
		case pause == maxPause:
			w.report(job, "the dead letters of a share group cannot be written yet, so its partition may stand still", err)
		}
		select {
		case <-time.After(pause):
			pause = min(2*pause, maxPause)
		case <-w.stop:
			return
		}
	}
}

// lose counts letters that are given up.
func (w *Writer) lose(job *Job, letters int, why error) {
	w.lost.Add(int64(letters))
	w.report(job, "records of a share group are archived without dead letters", why)
}

// report logs a failure, at most one in ten seconds.
func (w *Writer) report(job *Job, message string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now := w.o.Now(); w.loggedAt == 0 || now-w.loggedAt >= 10_000 {
		w.loggedAt = max(now, 1)
		w.o.Log.Error(message, "group", job.Group, "topic", job.Source.Topic.Name, "partition", job.Source.Index, "deadLetterTopic", job.Topic, "err", err)
	}
}

// attempt writes letters in their order, and returns how many of them are durable or refused.
func (w *Writer) attempt(job *Job, letters []letter) (done int, err error) {
	topic, err := w.findTopic(job.Topic)
	if err != nil {
		return 0, err
	}
	b := &batcher{w: w, job: job, topic: topic, settings: topic.Config(), letters: letters}
	err = b.writeAll()
	return b.done, err
}

// findTopic returns a dead letter topic if the settings allow it. It creates the topic if they ask
// for that.
func (w *Writer) findTopic(name string) (*replica.Topic, error) {
	if prefix := w.o.Config.String("errors.deadletterqueue.topic.name.prefix"); !strings.HasPrefix(name, prefix) {
		return nil, refuse("the name of the topic does not begin with %q, which errors.deadletterqueue.topic.name.prefix demands", prefix)
	}
	if w.o.Image().TopicByName(name) == nil {
		if !w.o.Config.Bool("errors.deadletterqueue.auto.create.topics.enable") {
			return nil, refuse("the topic does not exist: create it with %s=true, or set errors.deadletterqueue.auto.create.topics.enable", enableSetting)
		}
		created := make(chan error, 1)
		w.o.CreateTopic(name, func(err error) { created <- err })
		if err := w.await(created); err != nil {
			if r := new(meta.Refusal); errors.As(err, &r) && (r.Code == wire.InvalidTopicException || r.Code == wire.PolicyViolation) {
				return nil, refusal{err}
			}
			return nil, err
		}
	}
	topic, im := w.o.Table.Topic(name), w.o.Image()
	switch enabled := im.Config(meta.Resource{Type: meta.TopicResource, Name: name})[enableSetting]; {
	case topic == nil || im.TopicByName(name) == nil:
		return nil, wire.UnknownTopicOrPartition
	case im.TopicByName(name).Copy.ReadOnly():
		return nil, fmt.Errorf("the topic is a read-only copy of a cluster link: give it %s=true, and promote it", enableSetting)
	case topic.Internal || !strings.EqualFold(strings.TrimSpace(enabled), "true"):
		return nil, refuse("the topic does not have %s=true", enableSetting)
	}
	return topic, nil
}

// enableSetting is the setting with which the owner of a topic allows dead letters in it.
const enableSetting = "errors.deadletterqueue.group.enable"

// await returns a result, unless the writer stops first.
func (w *Writer) await(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-w.stop:
		return errStopped
	}
}
