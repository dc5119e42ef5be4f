// Queue works on the records of the topic orders as a member of the share group couriers, until
// Ctrl-C. Members share single records, so a topic can have more workers than partitions. Each
// record is delivered again until a member accepts or rejects it, by default at most five times.
// KAFKA_BROKERS names the brokers.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process at once

	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(cmp.Or(os.Getenv("KAFKA_BROKERS"), "127.0.0.1:9092"), ",")...),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.ShareGroup("couriers"),
		kgo.ConsumeTopics("orders"),
		kgo.ShareMaxRecords(10), // fetched records are locked for this member, by default for 30 s
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				log.Printf("an acknowledgement failed, so records may be delivered again: %v", err)
			}
		}),
	)
	if err != nil {
		return err
	}
	defer client.Close() // sends the last acknowledgements, and releases the other records

	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Printf("fetching %s/%d: %v", topic, partition, err)
		})
		// The next poll accepts each record that has no acknowledgement, so no path may skip one.
		for record := range fetches.RecordsAll() {
			switch err := handle(record); {
			case err == nil:
				record.Ack(kgo.AckAccept)
			case errors.Is(err, errEmptyOrder): // another delivery would fail, too
				log.Printf("rejected the order of %s: %v", record.Key, err)
				record.Ack(kgo.AckReject)
			default:
				log.Printf("released the order of %s after delivery %d: %v", record.Key, record.DeliveryCount(), err)
				record.Ack(kgo.AckRelease)
			}
		}
	}
}

var errEmptyOrder = errors.New("the order is empty")

// handle does the work for one record.
func handle(record *kgo.Record) error {
	if len(record.Value) == 0 {
		return errEmptyOrder
	}
	_, err := fmt.Printf("brought %s to %s\n", record.Value, record.Key)
	return err
}
