package admin

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestAbandonedGroupsDoNotDisplaceWorkingOnes(t *testing.T) {
	t.Parallel()
	s := show(t, Options{Series: 100}, noInitialDelay)
	s.create("t", 1)
	s.produce("t", 3)
	commit(s, "member", "t", 0, 1)
	s.restartConsumer("member", "t")
	for i := range 40 {
		commit(s, fmt.Sprint("abandoned-", i), "t", 0, 0)
	}
	for _, path := range []string{"/metrics", "/metrics/detail"} {
		wait.ForNoError(t, "the series of the groups", func() error {
			m := s.scrape(path)
			for _, series := range []string{
				`kafka_consumergroup_lag_sum{consumergroup="member",topic="t"}`,
				`millrace_group_lag_seconds{consumergroup="member",partition="",topic="t"}`,
				`kafka_consumergroup_lag_sum{consumergroup="abandoned-39",topic="t"}`,
				`millrace_metrics_omitted{of="groups"}`,
			} {
				if m[series] <= 0 {
					return fmt.Errorf("%s lacks %s", path, series)
				}
			}
			shown := 0
			for series := range m {
				if strings.HasPrefix(series, "kafka_consumergroup_members{") {
					shown++
				}
				if strings.Contains(series, `"abandoned-0"`) {
					t.Errorf("%s has the longest idle group: %s", path, series)
				}
			}
			if omitted := int(m[`millrace_metrics_omitted{of="groups"}`]); shown+omitted != 41 {
				t.Errorf("%s: %d groups are shown and %d omitted", path, shown, omitted)
			}
			return nil
		})
	}
}

// An alert for a consumer that has died needs the lag of its group.
func TestPartitionsWithoutSeriesDoNotDisplaceAStoppedGroup(t *testing.T) {
	t.Parallel()
	s := show(t, Options{Series: 2 * (seriesOfGroupTopic + timeSeriesOfGroupTopic)}, noInitialDelay)
	s.create("t", 8)
	s.produce("t", 3)
	for partition := range int32(8) {
		commit(s, "stopped", "t", partition, 0)
		commit(s, "member", "t", partition, 0)
	}
	s.restartConsumer("member", "t")
	wait.ForNoError(t, "the series of both groups", func() error {
		m := s.scrape("/metrics")
		_, hasLag := m[`kafka_consumergroup_lag_sum{consumergroup="stopped",topic="t"}`]
		if agesLeftOut := m["millrace_groups_times_left_out"]; !hasLag || agesLeftOut != 0 {
			return fmt.Errorf("the lag is shown: %t; ages are left out: %v", hasLag, agesLeftOut)
		}
		return nil
	})
}

func TestWorkingGroupsDoNotDisplaceALagThatFits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		groups int
		commit bool
	}{"groups without offsets": {6, false}, "ages and rates": {2, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := show(t, Options{Series: 3 * seriesOfGroupTopic}, noInitialDelay)
			s.create("t", 1)
			s.produce("t", 3)
			commit(s, "stopped", "t", 0, 0)
			for i := range c.groups {
				if c.commit {
					commit(s, fmt.Sprint("working-", i), "t", 0, 0)
				}
				s.client(kgo.ConsumeTopics("t"), kgo.ConsumerGroup(fmt.Sprint("working-", i)), kgo.DisableAutoCommit())
			}
			wait.ForNoError(t, "the series of all groups", func() error {
				m := s.scrape("/metrics")
				for i := range c.groups {
					if m[fmt.Sprintf(`kafka_consumergroup_members{consumergroup="working-%d"}`, i)] != 1 {
						return fmt.Errorf("the member of group %d is missing", i)
					}
				}
				if m[`kafka_consumergroup_lag_sum{consumergroup="stopped",topic="t"}`] != 3 {
					return errors.New("the lag of the stopped group is missing")
				}
				return nil
			})
		})
	}
}

// A negative offset has no lag, so these groups count as having no offsets. There are more of
// them than the limit allows.
func TestGroupsWithoutALagDisplaceNone(t *testing.T) {
	t.Parallel()
	const series = 2 * seriesOfGroupPartition
	s := show(t, Options{Series: series}, noInitialDelay)
	s.create("t", 1)
	s.produce("t", 3)
	commit(s, "a-stopped", "t", 0, 0)
	for i := range 3 * series {
		commit(s, fmt.Sprint("negative-", i), "t", 0, -1)
	}
	for path, lag := range map[string]string{
		"/metrics":        `kafka_consumergroup_lag_sum{consumergroup="a-stopped",topic="t"}`,
		"/metrics/detail": `kafka_consumergroup_lag{consumergroup="a-stopped",partition="0",topic="t"}`,
	} {
		wait.ForNoError(t, "the lag of the stopped group", func() error {
			if m := s.scrape(path); m[lag] != 3 || m[`millrace_metrics_omitted{of="groups"}`] != 2*series {
				return fmt.Errorf("%s has the lag %v, and omits %v groups", path, m[lag], m[`millrace_metrics_omitted{of="groups"}`])
			}
			return nil
		})
	}
}

func TestIdleTopicsDoNotDisplaceThoseWithTraffic(t *testing.T) {
	t.Parallel()
	s := show(t, Options{Series: 2 * (seriesOfTopic + seriesOfPartition)})
	for _, name := range []string{"a", "b", "x", "y", "z"} {
		s.create(name, 1)
	}
	expect := func(want map[string]float64) {
		t.Helper()
		m := s.scrape("/metrics")
		for _, topic := range []string{"a", "b", "x", "y", "z", ""} {
			series := fmt.Sprintf(`millrace_topic_records_total{dir="in",topic=%q}`, topic)
			got, shown := m[series]
			if records, wanted := want[topic]; shown != wanted || got != records {
				t.Errorf("%s: %v (%t), want %v", series, got, shown, want)
			}
		}
		if got := m[`millrace_metrics_omitted{of="topics"}`]; got != 3 {
			t.Errorf("%v topics are omitted", got)
		}
	}
	s.produce("z", 30)
	expect(map[string]float64{"a": 0, "z": 30, "": 0})
	s.produce("y", 20)
	expect(map[string]float64{"y": 0, "z": 30, "": 20}) // the first sample of a series shows no increase
	s.produce("y", 1)
	s.produce("b", 2)
	expect(map[string]float64{"y": 1, "z": 30, "": 22})
}

func visiting(all []broker.TopicStats) func(func(*broker.TopicStats)) {
	return func(visit func(*broker.TopicStats)) {
		for i := range all {
			visit(&all[i])
		}
	}
}

func TestTheChoiceAmongManyTopicsCopiesFew(t *testing.T) {
	all := make([]broker.TopicStats, 50_000)
	for i := range all {
		all[i].Name = fmt.Sprint(i)
		all[i].Sum.Counts.Produces = int64(i * 7919 % len(all)) // each number once
	}
	var choice topicChoice
	shown, _, _ := choice.choose(visiting(all), 100, time.Now())
	for i, topic := range shown {
		if got := topic.Sum.Counts.Produces; got != int64(len(all)-1-i) {
			t.Errorf("place %d has a topic with %d requests", i, got)
		}
	}
	if len(shown) != 100 || cap(shown) > 400 {
		t.Errorf("%d topics are shown, in a slice for %d", len(shown), cap(shown))
	}
}

func TestTheCounterOfATopicDoesNotJumpWhenAllFitAgain(t *testing.T) {
	var choice topicChoice
	now := time.Now()
	scrape := func(records int64, others ...broker.TopicStats) int64 {
		now = now.Add(time.Hour)
		topic := broker.TopicStats{Name: "t"}
		topic.Sum.Counts.RecordsIn = records
		choice.choose(visiting(append(others, topic)), 1, now)
		return choice.topics["t"].counted.recordsIn
	}
	busy := broker.TopicStats{Name: "busy"}
	busy.Sum.Counts.Produces = 1
	scrape(1000)
	scrape(1000, busy)
	if got := scrape(1010); got != 10 {
		t.Errorf("the topic returns with %d records, but has got 10 since the last scrape", got)
	}
}

// Prometheus adds the differences between successive samples of each series.
func TestIncreasesOfTopicsAddUpAboveTheLimit(t *testing.T) {
	random, now := rand.New(rand.NewPCG(1, 2)), time.Now()
	var choice topicChoice
	all := make([]broker.TopicStats, 12)
	var before map[string]int64
	var written, seen int64
	appearedAt := map[string]time.Time{}
	returns := 0
	for range 2000 {
		for i := range all {
			all[i].Name = fmt.Sprint(i)
			if before != nil && random.IntN(30) == 0 {
				all[i].Sum.Counts.RecordsIn++
				all[i].Sum.Counts.Produces++
				written++
			}
		}
		now = now.Add(15 * time.Second)
		shown, omitted, _ := choice.choose(visiting(all), 4, now)
		if len(shown) != 4 || omitted != len(all)-4 {
			t.Fatalf("%d topics are shown, and %d omitted", len(shown), omitted)
		}
		samples := map[string]int64{"": choice.rest.recordsIn}
		for i := range shown {
			samples[shown[i].Name] = shown[i].counted.recordsIn
		}
		for name, value := range samples {
			if earlier, continues := before[name]; continues {
				seen += value - earlier
			} else if before != nil {
				appearedAt[name] = choice.first.Add(choice.topics[name].lastUsed)
				returns++
			}
		}
		for name := range before {
			if _, stays := samples[name]; !stays && now.Sub(appearedAt[name]) < keepIdleTopics {
				t.Fatalf("topic %s has lost its series %v after its traffic", name, now.Sub(appearedAt[name]))
			}
		}
		before = samples
	}
	if seen != written || returns < 100 {
		t.Errorf("the increases have %d of %d records, after %d returns of topics", seen, written, returns)
	}
}
