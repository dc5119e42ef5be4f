package deadletter

import (
	"encoding/binary"
	"errors"
	"time"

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
	if !w.o.Send(leader, produceFrame(topic.Name, index, batch), func(response []byte) { result <- produceError(response, topic.Name) }) {
		return wire.LeaderNotAvailable
	}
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
		if errors.Is(err, replica.ErrWait) && p.Log().Await(w.stop) {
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

// produceFrame returns a Produce request of version 7, the first one that may carry zstd.
func produceFrame(topic string, index int32, batch record.Batch) []byte {
	order := binary.BigEndian
	b := order.AppendUint16(make([]byte, 0, 64+len(topic)+len(batch)), uint16(wire.KeyProduce))
	b = order.AppendUint16(b, 7)
	b = append(b, 0, 0, 0, 0, 255, 255, 255, 255, 255, 255) // correlation ID, no client ID, no transactional ID, acks=all
	b = order.AppendUint32(b, uint32(produceTimeout.Milliseconds()))
	b = order.AppendUint32(b, 1) // topics
	b = append(order.AppendUint16(b, uint16(len(topic))), topic...)
	b = order.AppendUint32(b, 1) // partitions
	b = order.AppendUint32(b, uint32(index))
	return append(order.AppendUint32(b, uint32(len(batch))), batch...)
}

// produceError returns the error in the response to a produceFrame.
func produceError(response []byte, topic string) error {
	at := 4 + 4 + 2 + len(topic) + 4 + 4 // correlation ID, topics, name, partitions, index
	if len(response) < at+2 {
		return wire.NetworkException
	}
	if code := wire.Code(binary.BigEndian.Uint16(response[at:])); code != wire.None {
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
