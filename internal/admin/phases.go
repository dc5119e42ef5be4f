package admin

import (
	"math"

	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/recorder"
)

const requestSeconds = "Time from the wake-up that read a request until its response was sent (total), and the phases of that time, which add up to it."

// phasesOf returns the phases that requests of an API can have, without Throttle.
func phasesOf(api string) []recorder.Phase {
	switch api {
	case "Produce":
		return []recorder.Phase{recorder.Queue, recorder.Append, recorder.Flush, recorder.Followers, recorder.Wait, recorder.ResponseQueue, recorder.Send}
	case "Fetch":
		return []recorder.Phase{recorder.Queue, recorder.Handle, recorder.Read, recorder.Wait, recorder.ResponseQueue, recorder.Send}
	}
	return []recorder.Phase{recorder.Queue, recorder.Handle, recorder.Wait, recorder.ResponseQueue, recorder.Send}
}

// phases writes the phases of Produce and Fetch, and with detail those of all APIs.
func phases(out *sink, from, now *moment, detail bool) {
	for api, c := range now.phases {
		if !detail && api != "Produce" && api != "Fetch" {
			continue
		}
		for _, p := range phasesOf(api) {
			out.histogram("millrace_request_seconds", requestSeconds, &c.Phases[p], "api", api, "phase", p.String())
		}
		out.counter("millrace_request_throttle_seconds_total", "Time for which quotas have made clients wait after their requests.",
			float64(c.Phases[recorder.Throttle].Sum)/1e9, "api", api)
		recent := c
		if earlier := from.phases[api]; earlier != nil {
			recent = c.Since(earlier)
		}
		kafkaPhases(out, api, recent)
		if api == "Fetch" {
			kafkaPhases(out, "FetchConsumer", recent)
		}
	}
}

// kafkaPhases writes the quantiles of the phases of the last minutes under Kafka's names.
func kafkaPhases(out *sink, request string, c *recorder.Counts) {
	for _, m := range []struct {
		name, help string
		counts     *metric.Counts
	}{
		{"kafka_network_requestmetrics_requestqueuetimems", "The phase queue", &c.Phases[recorder.Queue]},
		{"kafka_network_requestmetrics_localtimems", "The phases handle, append, read and flush", &c.Local},
		{"kafka_network_requestmetrics_remotetimems", "The phases followers and wait", &c.Remote},
		{"kafka_network_requestmetrics_responsequeuetimems", "The phase response_queue", &c.Phases[recorder.ResponseQueue]},
		{"kafka_network_requestmetrics_responsesendtimems", "The phase send", &c.Phases[recorder.Send]},
		{"kafka_network_requestmetrics_throttletimems", "The wait that a quota has asked for", &c.Phases[recorder.Throttle]},
	} {
		quantiles(out, m.name, m.help+", in milliseconds, over the last minutes.", request, m.counts)
	}
}

// slow writes the counts of the flight recorder.
func slow(out *sink, t recorder.Totals) {
	for c := recorder.Follower; c < recorder.Collector; c++ {
		out.counter("millrace_slow_requests_total", "Requests that have lost millrace.slow.request.ms or more, by the cause of their longest phase.",
			float64(t.Requests[c]), "cause", c.String())
	}
	for _, c := range []recorder.Cause{recorder.Collector, recorder.Machine} {
		out.counter("millrace_paused_seconds_total", "Time in which the process did not run, measured while producers write.",
			t.Paused[c].Seconds(), "cause", c.String())
	}
}

// The number of series for the lag in time that a group has for each topic, and for each partition.
const (
	timeSeriesOfGroupTopic     = 4
	timeSeriesOfGroupPartition = 1
)

// timeSeries returns the number of series for the ages and rates of a group.
func timeSeries(g *observe.Group, partitions bool) (n int) {
	for _, t := range g.Topics {
		n += timeSeriesOfGroupTopic
		if partitions {
			n += len(t.Partitions) * timeSeriesOfGroupPartition
		}
	}
	return n
}

// lagInTime writes ages and rates of groups.
func (s *scrape) lagInTime(out *sink, groups []observe.Group, partitions bool) {
	s.view.SetAges(groups)
	for _, g := range groups {
		for i := range g.Topics {
			groupTopicInTime(out, g.Name, &g.Topics[i], partitions)
		}
	}
}

func groupTopicInTime(out *sink, group string, t *observe.GroupTopic, partitions bool) {
	const age = "Age of the oldest record that the group has not committed, by its timestamp; 0 without one."
	p := t.Progress()
	if len(t.Partitions) == 0 {
		return
	}
	if !partitions && p.Age >= 0 {
		out.gauge("millrace_group_lag_seconds", age, p.Age.Seconds(), "consumergroup", group, "topic", t.Topic, "partition", "")
	}
	for _, c := range t.Partitions {
		if partitions && c.Age >= 0 {
			out.gauge("millrace_group_lag_seconds", age, c.Age.Seconds(), "consumergroup", group, "topic", t.Topic, "partition", number(c.Partition))
		}
	}
	if p.Over > 0 {
		const rate = "Records written to the partitions of a group (in) and committed by it (out), over 30 seconds."
		out.gauge("millrace_group_records_rate", rate, p.In, "consumergroup", group, "topic", t.Topic, "dir", "in")
		out.gauge("millrace_group_records_rate", rate, p.Out, "consumergroup", group, "topic", t.Topic, "dir", "out")
	}
	if p.Trend != "" {
		left := p.CaughtUpIn.Seconds()
		if observe.Worse(p.Trend, observe.CatchingUp) > 0 {
			left = math.Inf(1)
		}
		out.gauge("millrace_group_catch_up_seconds", "Time until the group has caught up at these rates; "+
			"0 while it keeps up, and +Inf if its lag does not shrink.", left, "consumergroup", group, "topic", t.Topic)
	}
}
