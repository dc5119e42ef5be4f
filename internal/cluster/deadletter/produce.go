package deadletter

import (
	"errors"
	"time"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// produceTimeout is how long a batch waits for its replicas.
const produceTimeout = 5 * time.Second

// produce writes a batch with acks=all, on this node or through the leader of the partition.
func (w *Writer) produce(topic *replica.Topic, index int32, batch record.Batch) error {
	c := topic.Config()
	err := batch.Check(&record.CheckOptions{Now: w.o.Wall(), TimestampBeforeMax: c.TimestampBeforeMaxMs, TimestampAfterMax: c.TimestampAfterMaxMs,
		LogAppendTime: c.LogAppendTime, Compacted: c.CleanupCompact, ZstdAllowed: true, MaxBytes: max(int(c.MaxMessageBytes), 1), MaxRaw: 1 << 31})
	if err != nil {
		return refusal{err}
	}
	t := w.o.Image().TopicByID(topic.ID)
	if t == nil || t.Partition(index) == nil {
		return wire.UnknownTopicOrPartition
	}
	leader := t.Partition(index).Leader
	if p, _ := topic.Partition(index); p != nil && leader == w.o.NodeID {
		return asRefusal(w.appendHere(p, batch))
	}
	result := make(chan error, 1)
	body := nodecall.ProduceBody(topic.Name, index, batch, produceTimeout)
	w.o.Call(leader, nodecall.Produce, body, func(response []byte, err error) { result <- produceError(response, err, topic.Name) })
	return w.await(result)
}

func (w *Writer) appendHere(p *replica.Partition, batch record.Batch) error {
	if p.Log().NearlyFull() {
		return wire.KafkaStorageError
	}
	result := make(chan error, 1)
	ack := &replica.AckWaiter{Done: func(_ *replica.AckWaiter, err error) { result <- err }}
	for {
		_, pending, err := p.Append(batch, replica.AppendOptions{All: true, Now: w.o.Now()}, ack)
		if errors.Is(err, replica.ErrWait) {
			p.WhenReady(func() { result <- nil })
			if err := w.await(result); err != nil {
				return err
			}
			continue
		}
		if !pending {
			return err
		}
		late := time.AfterFunc(produceTimeout, func() {
			if p.Cancel(ack) {
				result <- wire.RequestTimedOut
			}
		})
		err = w.await(result)
		late.Stop()
		return err
	}
}

// produceError returns the error of a Produce request to another node.
func produceError(response []byte, err error, topic string) error {
	if errors.Is(err, nodecall.ErrUnknownNode) {
		return wire.LeaderNotAvailable
	}
	if code := nodecall.ProduceCode(response, topic); code != wire.None {
		return asRefusal(code)
	}
	return nil
}

// asRefusal marks the errors of a leader that a repetition of the batch would get again.
func asRefusal(err error) error {
	for _, code := range []wire.Code{wire.MessageTooLarge, wire.RecordListTooLarge, wire.InvalidRecord, wire.InvalidTimestamp, wire.InvalidTopicException} {
		if errors.Is(err, code) {
			return refusal{err}
		}
	}
	return err
}
