// Package bench is the load generator. Run drives a cluster with a stated workload, verifies every
// record and measures latencies. Produce and Consume move an existing input as fast as possible.
// The generator talks to brokers only over TCP, so it works with any cluster that speaks Kafka's
// protocol.
//
// Four rules make the results trustworthy:
//   - Latency at a stated rate is measured from the time at which a record was due, not from the
//     time at which it could be sent.
//   - Percentiles come from one merged histogram.
//   - Every run verifies its records.
//   - The lateness of the generator itself is reported beside the latencies.
//
// These parts work together in Run:
//   - testTopic creates the topic and finds its leaders.
//   - A driver (raw or kgo) produces and consumes on its own goroutines.
//   - Each worker of the driver counts and times in its own recorder. One collector merges the
//     recorders second by second.
//   - A sentLog for each producer and a tracker for each group and partition verify the records.
//   - watch observes the machine.
//
// The path of a record shares no data between workers and takes no locks.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Options selects the cluster, the topic and the clients of Produce and Consume.
type Options struct {
	Brokers    []string
	Topic      string
	Partitions int // default: 6
	// Workers is the number of producing clients. Each one owns a share of the partitions, which
	// keeps their order. Default: one for every two processors.
	Workers int
	// Client holds more options for every client, for example for TLS.
	Client []kgo.Opt

	// Progress is called about four times a second and once at the end of a phase, never
	// concurrently. nil: no reports.
	Progress func(Progress)
}

func (o Options) withDefaults() Options {
	o.Partitions = cmp.Or(o.Partitions, 6)
	o.Workers = cmp.Or(o.Workers, max(1, runtime.GOMAXPROCS(0)/2))
	o.Workers = min(o.Workers, o.Partitions)
	if o.Progress == nil {
		o.Progress = func(Progress) {}
	}
	return o
}

// Progress is the state of a running phase.
type Progress struct {
	Records, Bytes int64 // totals that were acknowledged, or consumed and checked
	// Done of Total units are complete. The unit depends on the phase. Total is 0 when it is
	// unknown.
	Done, Total int64
	Elapsed     time.Duration // time since the phase began
	Last        bool
}

// Sample holds the counts of one second of a phase.
type Sample struct {
	Second  int   `json:"second"`
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"`
}

// Phase is the result of producing or consuming a whole input.
type Phase struct {
	Records  int64         `json:"records"`
	Bytes    int64         `json:"bytes"` // size of keys and values
	Requests int64         `json:"requests"`
	Elapsed  time.Duration `json:"elapsed_ns"`
	Series   []Sample      `json:"series"`
}

// RecordsPerSecond is the mean rate of the phase.
func (p *Phase) RecordsPerSecond() float64 { return float64(p.Records) / p.Elapsed.Seconds() }

// MegabytesPerSecond is the mean rate of the phase, in 10^6 bytes.
func (p *Phase) MegabytesPerSecond() float64 { return float64(p.Bytes) / 1e6 / p.Elapsed.Seconds() }

func (o *Options) client(more ...kgo.Opt) (*kgo.Client, error) {
	opts := append([]kgo.Opt{kgo.SeedBrokers(o.Brokers...), kgo.ClientID("millrace-bench")}, o.Client...)
	return kgo.NewClient(append(opts, more...)...)
}

// CreateTopic creates the topic with the cluster's default replication factor.
func CreateTopic(ctx context.Context, o Options, configs map[string]*string) error {
	o = o.withDefaults()
	client, err := o.client()
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(ctx, int32(o.Partitions), -1, configs, o.Topic)
	return err
}

// Durability reads from the topic's configuration when a record is acknowledged: the mode of
// millrace.durability, or Kafka's flush settings.
func Durability(ctx context.Context, o Options) (string, error) {
	client, err := o.client()
	if err != nil {
		return "", err
	}
	defer client.Close()
	all, err := kadm.NewClient(client).DescribeTopicConfigs(ctx, o.Topic)
	if err != nil {
		return "", err
	}
	found, err := all.On(o.Topic, nil)
	if err = cmp.Or(err, found.Err); err != nil {
		return "", err
	}
	flushMessages := "unknown"
	for _, c := range found.Configs {
		switch c.Key {
		case "millrace.durability":
			return c.MaybeValue(), nil
		case "flush.messages":
			flushMessages = c.MaybeValue()
		}
	}
	switch flushMessages {
	case "1":
		return "fsync (flush.messages=1)", nil
	case "9223372036854775807":
		return "os (page cache, no flush)", nil
	}
	return "flush.messages=" + flushMessages, nil
}

// firstError returns the first error other than context.Canceled, or else context.Canceled.
func firstError(errs ...error) error {
	var cancelled error
	for _, err := range errs {
		switch {
		case err == nil:
		case errors.Is(err, context.Canceled):
			cancelled = err
		default:
			return err
		}
	}
	return cancelled
}

func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}
