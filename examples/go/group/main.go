// Group prints the records of the topic orders as a member of the consumer group kitchen, until
// Ctrl-C. It commits after the work, so each record is handled at least once. KAFKA_BROKERS names
// the brokers.
package main

import (
	"cmp"
	"context"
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
		kgo.ConsumerGroup("kitchen"),
		kgo.ConsumeTopics("orders"), // a new group begins at the first record
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(), // the member keeps its partitions between a poll and its commit
	)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance() // leaves the group, so other members take over at once

	for {
		fetches := client.PollRecords(ctx, 100)
		if ctx.Err() != nil {
			return nil
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Printf("fetching %s/%d: %v", topic, partition, err)
		})
		for record := range fetches.RecordsAll() {
			if err := handle(record); err != nil {
				return err // without a commit, so the group gets these records again
			}
		}
		// The commit does not get ctx, because finished work must be committed after Ctrl-C, too.
		if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
			log.Printf("the commit failed, so records may be handled again: %v", err)
		}
		client.AllowRebalance()
	}
}

// handle does the work for one record.
func handle(record *kgo.Record) error {
	_, err := fmt.Printf("partition %d, offset %d: %s ordered %s\n", record.Partition, record.Offset, record.Key, record.Value)
	return err
}
