package deadletter

import (
	"errors"
	"io"
	"strconv"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// letter is the dead letter of one record.
type letter struct {
	offset     int64
	deliveries int16
	rejected   bool
}

func lettersOf(ranges []share.DeadLetter) (letters []letter) {
	for _, r := range ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			letters = append(letters, letter{offset, r.Deliveries, r.Rejected})
		}
	}
	return letters
}

// batchBytes is the size of a read from the source, and the size at which a batch of letters ends.
const batchBytes = 1 << 20

// batcher builds and writes the batches of one attempt.
type batcher struct {
	w        *Writer
	job      *Job
	topic    *replica.Topic
	settings *config.TopicConfig

	letters []letter
	done    int // letters that are durable or refused
	added   int // letters that are done, in the builder, or left out of it
	leftOut int // number of letters from done to added that were left out
	// A batch of the letters below singleUntil was refused, so each of them gets its own batch.
	singleUntil int
	builder     record.Builder
}

var (
	errBatchRefused = errors.New("the topic has refused a batch of several letters")
	errNoKey        = errors.New("the topic is compacted, so a letter needs the key of its record: " +
		"set errors.deadletterqueue.copy.record.enable=true and give the records keys, or use cleanup.policy=delete")
)

// writeAll writes the letters, except those that the topic refuses.
func (b *batcher) writeAll() error {
	for {
		if err := b.writeRest(); err != errBatchRefused {
			return err
		}
		b.singleUntil, b.added = b.added, b.done
	}
}

func (b *batcher) writeRest() error {
	b.reset()
	for more := b.job.Copy; more && b.added < len(b.letters); {
		var err error
		if more, err = b.copyNext(); err != nil {
			return err
		}
	}
	for b.added < len(b.letters) {
		if err := b.add(record.Record{}); err != nil {
			return err
		}
	}
	return b.flush()
}

// copyNext reads the source at the next letter, and adds at least one letter. A record that is gone
// or damaged gets a letter without content. more is false if the log has no further record.
func (b *batcher) copyNext() (more bool, err error) {
	source, first := b.job.Source, b.added
	o := replica.ReadOptions{Offset: b.letters[first].offset, LeaderEpoch: -1, LastFetchedEpoch: -1, MinOne: true, Block: true}
	if len(b.letters)-first > 1 {
		o.MaxBytes = batchBytes
	}
	var got replica.ReadResult
	switch err := source.Read(&o, &got); {
	case errors.Is(err, replica.ErrWait):
		if !source.Log().Await(b.w.stop) {
			return false, errStopped
		}
		return true, nil
	case errors.Is(err, replica.ErrRemote):
		if err := b.flush(); err != nil {
			return false, err
		}
		ended := make(download)
		source.WhenDownloaded(&got, func() { close(ended) })
		return false, ended
	case errors.Is(err, wire.NotLeaderOrFollower):
		return false, err
	case err == nil && got.Slice.Length == 0:
		return false, nil
	}
	data := make([]byte, got.Slice.Length)
	if _, err := got.Slice.ReadAt(data, 0); err != nil && err != io.EOF {
		data = nil
	}
	got.Slice.Release()
	var upgrader record.Upgrader
	for b.added < len(b.letters) {
		batch, rest, err := upgrader.Next(data, source.Log().Limits())
		if err != nil || batch.CheckHeader() != nil {
			break
		}
		if err := b.copyFrom(batch); err != nil {
			return false, err
		}
		data = rest
	}
	if b.added == first {
		return true, b.add(record.Record{})
	}
	return true, nil
}

// copyFrom adds the letters up to the end of a batch.
func (b *batcher) copyFrom(batch record.Batch) error {
	due := func(offset int64) bool { return b.added < len(b.letters) && b.letters[b.added].offset <= offset }
	if !due(batch.LastOffset()) {
		return nil
	}
	it := record.NewIterator(batch, b.job.Source.Log().Limits())
	defer it.Close()
	for due(batch.LastOffset()) {
		r := record.Record{Offset: batch.LastOffset()}
		if it.Next() {
			r = it.Record()
		}
		for due(min(r.Offset, batch.LastOffset())) {
			content := r
			if b.letters[b.added].offset < r.Offset {
				content = record.Record{}
			}
			if err := b.add(content); err != nil {
				return err
			}
		}
	}
	return nil
}

// add adds the next letter with the content of r. It leaves the content out if the topic does not
// accept a letter of that size.
func (b *batcher) add(r record.Record) error {
	headers := b.headers(b.letters[b.added])
	limit := int(min(b.settings.MaxMessageBytes, b.settings.SegmentBytes))
	size := sizeOf(nil, nil, headers)
	if whole := size + sizeOf(r.Key, r.Value, r.Headers); record.HeaderSize+whole <= limit {
		size, headers = whole, append(r.Headers[:len(r.Headers):len(r.Headers)], headers...)
	} else {
		r = record.Record{}
	}
	if b.settings.CleanupCompact && r.Key == nil {
		b.added, b.leftOut = b.added+1, b.leftOut+1
		return nil
	}
	if b.builder.Size()+size > min(limit, batchBytes) || b.done < b.singleUntil {
		if err := b.flush(); err != nil {
			return err
		}
	}
	b.builder.Add(b.w.o.Wall(), r.Key, r.Value, headers...)
	b.added++
	return nil
}

// sizeOf returns an upper limit for the bytes of a record.
func sizeOf(key, value []byte, headers []record.Header) int {
	n := 40 + len(key) + len(value)
	for _, h := range headers {
		n += 10 + len(h.Key) + len(h.Value)
	}
	return n
}

// headers returns the headers that name the record of a letter. Names and messages are Kafka's.
func (b *batcher) headers(l letter) []record.Header {
	message := "Offset delivery count exceeded the threshold."
	if l.rejected {
		message = "Offset rejected by client."
	}
	return []record.Header{
		{Key: "__dlq.errors.topic", Value: []byte(b.job.Source.Topic.Name)},
		{Key: "__dlq.errors.partition", Value: strconv.AppendInt(nil, int64(b.job.Source.Index), 10)},
		{Key: "__dlq.errors.offset", Value: strconv.AppendInt(nil, l.offset, 10)},
		{Key: "__dlq.errors.group", Value: []byte(b.job.Group)},
		{Key: "__dlq.errors.delivery.count", Value: strconv.AppendInt(nil, int64(l.deliveries), 10)},
		{Key: "__dlq.errors.message", Value: []byte(message)},
	}
}

func (b *batcher) reset() {
	var o record.BuildOptions
	if b.settings.Recompress {
		o.Codec = record.Codec(b.settings.Codec)
	}
	b.builder.Reset(o)
	b.leftOut = 0
}

// flush writes the letters in the builder, and counts those that are refused.
func (b *batcher) flush() error {
	if count := b.added - b.done - b.leftOut; count > 0 {
		switch err := b.produce(); {
		case err == nil:
			b.w.written.Add(int64(count))
		case !errors.As(err, new(refusal)):
			return err
		case count > 1:
			return errBatchRefused
		default:
			b.w.lose(b.job, 1, err)
		}
	}
	if b.leftOut > 0 {
		b.w.lose(b.job, b.leftOut, errNoKey)
	}
	b.done = b.added
	b.reset()
	return nil
}

// produce writes the batch in the builder. As in Kafka, the source selects its partition.
func (b *batcher) produce() error {
	_, batch, err := b.builder.Build(nil)
	if err != nil {
		return refusal{err}
	}
	return b.w.produce(b.topic, b.job.Source.Index%b.topic.Partitions(), batch)
}
