package admin

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
)

const noInitialDelay = "group.initial.rebalance.delay.ms=0"

// restartConsumer starts the only member of a classic group five times. The last one stays.
func (s *shown) restartConsumer(group, topic string) {
	s.t.Helper()
	for i := range 5 {
		assigned := make(chan struct{}, 100)
		cl := s.client(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.DisableAutoCommit(),
			kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { assigned <- struct{}{} }))
		select {
		case <-assigned:
		case <-within(s.t).Done():
			s.t.Fatal("the consumer got no partitions")
		}
		if i < 4 {
			cl.Close()
		}
	}
}

// The counts of groups are complete although the limit leaves no room for their lags.
func TestStatesAndRebalancesOfGroups(t *testing.T) {
	t.Parallel()
	s := show(t, Options{Series: 20}, noInitialDelay)
	s.create("t", 1)
	for i := range 30 {
		commit(s, fmt.Sprint("idle-", i), "t", 0, 0)
	}
	s.restartConsumer("billing", "t")
	wait.ForNoError(t, "the metrics of the groups", func() error {
		m := s.scrape("/metrics")
		for series, want := range map[string]float64{
			`millrace_metrics_reduced{of="groups"}`:                     1,
			`millrace_groups{state="Empty",type="classic"}`:             30,
			`millrace_groups{state="Stable",type="classic"}`:            1,
			`millrace_groups{state="Stable",type="consumer"}`:           0,
			`millrace_group_rebalances_total{type="classic"}`:           5,
			`millrace_group_keeps_rebalancing{consumergroup="billing"}`: 1,
		} {
			if got, ok := m[series]; !ok || got != want {
				return fmt.Errorf("%s: %v, want %v", series, got, want)
			}
		}
		return nil
	})
}
