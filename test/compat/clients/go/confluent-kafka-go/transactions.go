package main

import (
	"context"
	"errors"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"

	"github.com/millrace/millrace/test/compat/clients/go/contract"
)

func isolation(f contract.Flags) kafka.ConfigMap {
	if f["isolation"] == "committed" {
		return kafka.ConfigMap{"isolation.level": "read_committed"}
	}
	return kafka.ConfigMap{"isolation.level": "read_uncommitted"}
}

func within(do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return do(ctx)
}

// deliver sends records and waits until all are acknowledged.
func deliver(p *kafka.Producer, all ...*kafka.Message) (err error) {
	reports := make(chan kafka.Event, len(all))
	for _, m := range all {
		if err := p.Produce(m, reports); err != nil {
			return err
		}
	}
	for range all {
		err = errors.Join(err, (<-reports).(*kafka.Message).TopicPartition.Error)
	}
	return err
}

func steps(f contract.Flags) error {
	p, err := kafka.NewProducer(secured(kafka.ConfigMap{
		"bootstrap.servers": f["bootstrap"], "transactional.id": f["id"], "transaction.timeout.ms": f.Int("timeout"), "message.timeout.ms": f.Int("timeout"),
	}))
	if err != nil {
		return err
	}
	defer p.Close()
	return contract.Steps(map[string]func([]string) error{
		"init":  func([]string) error { return within(p.InitTransactions) },
		"begin": func([]string) error { return p.BeginTransaction() },
		"send": func(args []string) error {
			at, err := contract.Sent(args)
			if err != nil {
				return err
			}
			return deliver(p, &kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &at.Topic, Partition: at.Partition}, Value: []byte(at.Value)})
		},
		"commit": func([]string) error { return within(p.CommitTransaction) },
		"abort":  func([]string) error { return within(p.AbortTransaction) },
	})
}

func pipe(f contract.Flags) error {
	c, err := newConsumer(f, kafka.ConfigMap{"isolation.level": "read_committed", "partition.assignment.strategy": "range"})
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := kafka.NewProducer(secured(kafka.ConfigMap{"bootstrap.servers": f["bootstrap"], "transactional.id": f["id"], "transaction.timeout.ms": 20_000}))
	if err != nil {
		return err
	}
	defer p.Close()
	if err := within(p.InitTransactions); err != nil {
		return err
	}
	if err := c.Subscribe(f["topic"], nil); err != nil {
		return err
	}
	to := f["to"]
	for piping := contract.NewPiping(f); !piping.Done(); {
		var all []*kafka.Message
		ends := map[int32]kafka.TopicPartition{}
		for len(all) < piping.Every {
			m, err := c.ReadMessage(patience / 100)
			var e kafka.Error
			if errors.As(err, &e) && (e.Code() == kafka.ErrTimedOut || reconnects(e)) {
				break
			} else if err != nil {
				return err
			}
			at := m.TopicPartition
			at.Offset++
			ends[at.Partition] = at
			all = append(all, &kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &to, Partition: at.Partition},
				Key: m.Key, Value: m.Value, Headers: m.Headers, Timestamp: m.Timestamp})
		}
		if len(all) == 0 {
			continue
		}
		var offsets []kafka.TopicPartition
		for _, at := range ends {
			offsets = append(offsets, at)
		}
		member, err := c.GetConsumerGroupMetadata()
		if err != nil {
			return err
		}
		send := func() error {
			return errors.Join(p.BeginTransaction(), deliver(p, all...),
				within(func(ctx context.Context) error { return p.SendOffsetsToTransaction(ctx, offsets, member) }))
		}
		if piping.Aborts() {
			if err := errors.Join(send(), within(p.AbortTransaction)); err != nil {
				return err
			}
		}
		if err := errors.Join(send(), within(p.CommitTransaction)); err != nil {
			return err
		}
		piping.Committed(len(all))
	}
	return nil
}
