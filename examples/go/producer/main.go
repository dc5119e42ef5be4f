// Producer sends each line of its input, such as "alice:tea", as a record to the topic orders. The
// text before the first colon is the key. KAFKA_BROKERS names the brokers.
package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"log"
	"math"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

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

	// The defaults are acks=all and idempotence, so a retry does not store a record twice.
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(cmp.Or(os.Getenv("KAFKA_BROKERS"), "127.0.0.1:9092"), ",")...),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.DefaultProduceTopic("orders"),
		kgo.RecordDeliveryTimeout(time.Minute),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	var acknowledged, failed atomic.Int64
	onResult := func(record *kgo.Record, err error) {
		if err != nil {
			log.Printf("%.80q was not acknowledged: %v", record.Value, err)
			failed.Add(1)
			stop()
			return
		}
		acknowledged.Add(1)
	}

	// Produce only buffers the record. It does not get ctx, because Ctrl-C would then drop the
	// buffered records.
	inputErr := forEachLine(ctx, func(line string) {
		record := kgo.StringRecord(line)
		if key, value, found := strings.Cut(line, ":"); found {
			record = kgo.KeyStringRecord(key, value)
		}
		client.Produce(context.Background(), record, onResult)
	})
	if err := client.Flush(context.Background()); err != nil {
		return err
	}

	fmt.Printf("%d acknowledged, %d failed\n", acknowledged.Load(), failed.Load())
	if failed.Load() > 0 {
		return fmt.Errorf("the brokers did not acknowledge %d records", failed.Load())
	}
	return inputErr
}

// forEachLine calls handle for each line of the standard input, until the input or ctx ends. A
// goroutine reads the lines, because a context cannot interrupt a read.
func forEachLine(ctx context.Context, handle func(line string)) error {
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, math.MaxInt) // the client refuses a record that is too large; the default is 64 KiB
	lines := make(chan string)
	go func() {
		defer close(lines)
		for input.Scan() {
			lines <- input.Text()
		}
	}()
	for {
		select {
		case line, ok := <-lines:
			if !ok {
				return input.Err()
			}
			handle(line)
		case <-ctx.Done():
			return nil
		}
	}
}
