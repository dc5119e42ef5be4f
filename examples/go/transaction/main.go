// Transaction writes exactly one record to the topic invoices for each record of the topic orders,
// until Ctrl-C. One transaction holds the invoices and the offsets of their orders, so both are
// committed or neither is. KAFKA_BROKERS names the brokers.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	// A process that starts with the id of another one fences it, and aborts its open transaction.
	id := flag.String("id", "billing-1", "transactional id; each instance needs its own, and keeps it across restarts")
	flag.Parse()
	if err := run(*id); err != nil {
		log.Fatal(err)
	}
}

func run(id string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process at once

	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(cmp.Or(os.Getenv("KAFKA_BROKERS"), "127.0.0.1:9092"), ",")...),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.TransactionalID(id),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DefaultProduceTopic("invoices"),
	)
	if err != nil {
		return err
	}
	defer session.Close()

	for {
		fetches := session.PollRecords(ctx, 100)
		if ctx.Err() != nil {
			return nil
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Printf("fetching %s/%d: %v", topic, partition, err)
		})
		if orders := fetches.Records(); len(orders) > 0 {
			// Ctrl-C does not cancel a transaction, because its outcome would then be unknown.
			if err := bill(context.Background(), session, orders); err != nil {
				return err
			}
		}
	}
}

// bill writes the invoices of the polled orders in one transaction. After an error the session
// must be closed. The next process continues behind the last committed transaction.
func bill(ctx context.Context, session *kgo.GroupTransactSession, orders []*kgo.Record) error {
	var invoices []*kgo.Record
	for _, order := range orders {
		invoices = append(invoices, kgo.KeySliceRecord(order.Key, fmt.Appendf(nil, "invoice for %s", order.Value)))
	}
	if err := session.Begin(); err != nil {
		return err
	}
	if err := session.ProduceSync(ctx, invoices...).FirstErr(); err != nil {
		_, abortErr := session.End(ctx, kgo.TryAbort)
		return errors.Join(err, abortErr)
	}
	committed, err := session.End(ctx, kgo.TryCommit)
	if err != nil {
		return err
	}
	if committed {
		fmt.Printf("committed %d invoices\n", len(invoices))
	} else { // for example after a rebalance
		fmt.Printf("aborted %d invoices; the group gets their orders again\n", len(invoices))
	}
	return nil
}
