//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/internal/base/clock"
)

// shortTimeouts has the options that docs/cluster.md recommends for franz-go.
var shortTimeouts = []kgo.Opt{
	kgo.ProduceRequestTimeout(2 * time.Second), kgo.RequestTimeoutOverhead(time.Second),
	kgo.DialTimeout(time.Second), kgo.MetadataMinAge(250 * time.Millisecond),
}

// vanish measures the failover from a host that goes silent without resetting its connections. Both
// clusters do so at the same time, because they wait for timeouts of seconds with an idle CPU.
func (s *session) vanish(ctx context.Context) (t summary.Table, err error) {
	rows := []summary.Row{
		{Label: "a host vanishes, new leader", Unit: "ms"},
		{ID: "vanish-default", Label: "a host vanishes, default producer", Unit: "ms"},
		{Label: "a host vanishes, short timeouts", Unit: "ms"},
	}
	var rounds [][]sample
	for range s.pairCount(fewPairs) {
		round := make([]sample, len(s.brokers))
		var runs []func() error
		for kind, c := range s.brokers {
			runs = append(runs, func() (err error) {
				ctx, cancel := context.WithTimeout(ctx, startLimit)
				defer cancel()
				if round[kind].values, err = c.silenceLeader(ctx); err != nil {
					return fmt.Errorf("%s: %w", c.name, err)
				}
				log.Printf("  %-12s %.4g", c.name, round[kind].values)
				return nil
			})
		}
		if _, err := timeConcurrently(runs); err != nil {
			return t, err
		}
		rounds = append(rounds, round)
	}
	for i := range rows {
		fill(&rows[i], i, rounds, [2]int{other, millrace})
	}
	return summary.Table{Rows: rows}, nil
}

// silenceLeader silences the leader of a new partition, and returns the figures of vanish. The node
// rejoins the cluster afterwards.
func (c *cluster) silenceLeader(ctx context.Context) ([]float64, error) {
	topic, remove, err := createTopic(ctx, failoverLoad, c)
	if err != nil {
		return nil, err
	}
	// There is only one default producer, because the slowest of many would often wait for over a
	// minute.
	patient, errPatient := c.newProducers(ctx, topic, 1)
	impatient, errImpatient := c.newProducers(ctx, topic, failoverProducers, shortTimeouts...)
	if err := errors.Join(errPatient, errImpatient); err != nil {
		return nil, err
	}
	sends := slices.Concat(patient, impatient)
	leader, err := c.settle(ctx, topic, sends)
	if err != nil {
		return nil, err
	}
	// The process stops, too, because the connections that it has opened come from another address.
	process := c.nodes[leader-1].Cmd.Process
	host, _, _ := net.SplitHostPort(c.addresses[leader-1]) // the node listens there, so it is valid
	if err := errors.Join(dropPackets(ctx, host), process.Signal(syscall.SIGSTOP)); err != nil {
		return nil, err
	}
	ms, err := timeConcurrently(slices.Insert(sends, 0, func() error { return c.awaitNewLeader(ctx, topic, leader) }))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(passPackets(ctx, host), process.Signal(syscall.SIGCONT)); err != nil {
		return nil, err
	}
	return []float64{ms[0], ms[1], mean(ms[2:])}, errors.Join(c.startNodes(ctx), remove())
}

// timeConcurrently starts all calls at once, and returns the ms that each has taken.
func timeConcurrently(calls []func() error) ([]float64, error) {
	ms := make([]float64, len(calls))
	errs := make([]error, len(calls))
	began := time.Now()
	var running sync.WaitGroup
	for i, call := range calls {
		running.Go(func() {
			errs[i] = call()
			ms[i] = time.Since(began).Seconds() * 1000
		})
	}
	running.Wait()
	return ms, errors.Join(errs...)
}

// awaitNewLeader asks one surviving node for the metadata until it names another leader.
func (c *cluster) awaitNewLeader(ctx context.Context, topic string, old int32) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addresses[int(old)%len(c.addresses)]))
	if err != nil {
		return err
	}
	defer client.Close()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	hasNewLeader := func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader > 0 && p.Leader != old }
	for {
		response, err := request.RequestWith(ctx, client.SeedBrokers()[0])
		if err == nil && len(response.Topics) == 1 && slices.ContainsFunc(response.Topics[0].Partitions, hasNewLeader) {
			return nil
		}
		if clock.Sleep(ctx, 20*time.Millisecond) != nil {
			return errors.Join(ctx.Err(), err)
		}
	}
}
