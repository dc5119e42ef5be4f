package admin

import (
	"cmp"
	"log/slog"
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/node/observe"
)

// scrape makes the series of one response at a time.
type scrape struct {
	view   broker.View
	log    *slog.Logger
	series int // Options.Series
	window window
	warned map[string]extent // how far the last response was reduced
	none   map[string]int64  // requests without an error, by API
	sum    steady            // the counters of all topics
	choice topicChoice
}

func (s *scrape) begin(o Options) {
	s.log, s.series = o.Log, o.Series
	s.warned, s.none = map[string]extent{}, map[string]int64{}
}

// collect writes all series. A metric has series either by partition or by topic, never both, so
// that sums over it are right.
func (s *scrape) collect(out *sink, detail bool) {
	node, apis := s.view.Node(), s.view.APIs()
	now := momentOf(&node, apis)
	now.phases = s.view.Phases()
	for i := range apis { // from the same reading as the phases, so that they add up
		if c := now.phases[apis[i].Name]; c != nil {
			apis[i].Took = c.Total
		}
	}
	from := s.window.since(now)
	tiering := s.view.Bucket()
	if tiering != nil {
		bucket(out, tiering)
	}
	all := s.topics(out, &node, backlogsOf(tiering), detail)
	native(out, &node, &all)
	demotions(out, node.Brokers, s.view.Demotions())
	if node.IsBroker() {
		compaction(out, s.view.Compaction())
		limits(out, node.ID, s.view.Limits())
		out.gauge("millrace_replicas_out_of_sync", "Replicas on this broker that are not in the ISR, "+
			"without those that a reassignment adds and those without a leader.", float64(s.view.ReplicasOutOfSync()))
	}
	if silent, known := s.view.SilentControllers(); known {
		controllers(out, node.Controllers, silent)
	}
	network(out, &node, &from, &now)
	s.requests(out, apis, &from, &now)
	phases(out, &from, &now, detail)
	slow(out, s.view.SlowCounts())
	mbeans(out, &node, &all, &from, &now)
	cluster(out, &node)
	groups := s.groups(out, detail)
	if node.IsBroker() {
		groupActivity(out, groups, s.view.GroupActivity())
	}
	s.clients(out, node.ID)
	schemaRegistry(out, s.view.Schemas())
	for _, l := range s.view.ClusterLinks() {
		clusterLink(out, l)
	}
}

// extent says how detailed a response is.
type extent int

const (
	byPartition extent = iota
	byTopic
	together // the topics and groups that have been idle for the longest time have no series
)

// topics writes the series of topics, as far as the limit allows, and returns the sum of all
// topics.
func (s *scrape) topics(out *sink, node *broker.NodeStats, tiering backlogs, detail bool) broker.PartitionStats {
	show, perPartition := byTopic, seriesOfPartition
	if tiering != nil {
		perPartition += seriesOfTiering
	}
	if detail && node.Partitions*perPartition+node.Topics*seriesOfTopic <= s.series {
		show = byPartition
	}
	var all broker.PartitionStats
	// This comes first, so that a topic that is deleted in between is not counted twice.
	unknown := s.view.UnknownPartitionCounts()
	each := func(visit func(*broker.TopicStats)) {
		s.view.Topics(show == byPartition, func(t *broker.TopicStats) {
			all.Add(&t.Sum)
			visit(t)
		})
	}
	shown, omitted, others := s.choice.choose(each, s.series/(seriesOfTopic+perPartition), time.Now())
	for i := range shown {
		t := &shown[i].TopicStats
		topic(out, t)
		traffic(out, t.Name, shown[i].counted)
		if show == byTopic {
			partition(out, t.Name, "", &t.Sum)
			tiering.partition(out, t.Name, "", &t.Sum)
		}
		for i := range t.Partitions {
			partition(out, t.Name, number(t.Partitions[i].Index), &t.Partitions[i])
			tiering.partition(out, t.Name, number(t.Partitions[i].Index), &t.Partitions[i])
		}
	}
	all.Counts.Add(&unknown)
	s.sum.hold(&all.Counts)
	compatible(out, "", &all.Counts)
	if omitted > 0 {
		show = together
		traffic(out, "", s.choice.rest)
		tiering.sumOf(out, shown, &others)
	}
	s.leftOut(out, "topics", detail, show, omitted, "topics", node.Topics, "partitions", node.Partitions)
	return all
}

// groups writes the series of groups, as far as the limit allows, and returns their list.
func (s *scrape) groups(out *sink, detail bool) *broker.GroupList {
	var list broker.GroupList
	var timed []observe.Group
	show := byPartition
	if detail {
		list, timed = s.view.GroupsInTime(true, s.series/seriesOfGroupPartition)
	}
	if !detail || list.Exceeded {
		show = byTopic
		list, timed = s.view.GroupsInTime(false, s.series/seriesOfGroupTopic)
	}
	shown, withTimes := shareSeries(&list, timed, show == byPartition, s.series)
	var age time.Duration
	for _, g := range shown {
		consumers(out, g, show == byPartition)
		age = max(age, g.LagAge)
	}
	out.gauge("millrace_groups_times_left_out", "1 when millrace.metrics.cardinality.limit leaves no room for the ages and rates of some groups, else 0.",
		truth(len(withTimes) < len(shown)))
	s.lagInTime(out, withTimes, show == byPartition)
	out.gauge("millrace_groups_left_out", "Groups that are not shown because of the length of their names or the number of their offsets.",
		float64(list.LeftOut))
	out.gauge("millrace_groups_silent_partitions", "Partitions of __consumer_offsets whose coordinator has not responded in time. Their groups are not shown.",
		float64(list.Silent))
	out.gauge("millrace_groups_lag_age_seconds", "Age of the oldest partition end that a lag was computed with; 0 while all leaders respond.", age.Seconds())
	omitted := list.Omitted + len(list.Groups) - len(shown)
	if omitted > 0 {
		show = together
	}
	s.leftOut(out, "groups", detail, show, omitted, "groups", len(shown)+omitted)
	return &list
}

// shareSeries divides the series among groups, in the order of their ranks. If all lags fit, ages and
// rates get the rest. Otherwise the ages and rates of active groups come before the lags of idle ones.
// Groups without offsets have one series each, and the limit applies to them separately. timed has the
// same groups in the same order.
func shareSeries(list *broker.GroupList, timed []observe.Group, partitions bool, room int) (shown []*broker.GroupStats, withTimes []observe.Group) {
	groups := list.Groups
	order := make([]int, len(groups))
	allLags := 0
	for i := range order {
		order[i] = i
		allLags += lagSeries(&groups[i], partitions)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(groups[b].Rank, groups[a].Rank) })
	allFit := !list.Exceeded && allLags <= room
	var first, second, withoutOffsets []int
	for _, i := range order {
		switch {
		case len(groups[i].Topics) == 0:
			withoutOffsets = append(withoutOffsets, i)
		case allFit || groups[i].Active:
			first = append(first, i)
		default:
			second = append(second, i)
		}
	}
	for _, i := range withoutOffsets[:min(len(withoutOffsets), room)] {
		shown, withTimes = append(shown, &groups[i]), append(withTimes, timed[i])
	}
	for _, class := range [][]int{first, second} {
		var fitting []int
		for _, i := range class {
			if cost := lagSeries(&groups[i], partitions); cost <= room {
				room -= cost
				shown, fitting = append(shown, &groups[i]), append(fitting, i)
			}
		}
		for _, i := range fitting {
			if cost := timeSeries(&timed[i], partitions); cost <= room {
				room -= cost
				withTimes = append(withTimes, timed[i])
			}
		}
	}
	return shown, withTimes
}

// leftOut reports that a response has less detail than requested. The response itself has a metric
// for that. The log gets a line when the detail has become less.
func (s *scrape) leftOut(out *sink, of string, detail bool, show extent, omitted int, args ...any) {
	asked, path := byTopic, "/metrics"
	if detail {
		asked, path = byPartition, "/metrics/detail"
	}
	out.gauge("millrace_metrics_reduced",
		"By how many steps millrace.metrics.cardinality.limit has reduced this response: from partitions to topics, from topics to the most active ones.",
		float64(show-asked), "of", of)
	out.gauge("millrace_metrics_omitted", "Topics or groups that have no series because of millrace.metrics.cardinality.limit. "+
		"They are those that have been idle for the longest time.", float64(omitted), "of", of)
	if was := s.warned[of+path]; show-asked > was {
		by := map[extent]string{byTopic: "topic", together: "most active"}[show]
		s.log.Warn("a response has less detail than requested, because of millrace.metrics.cardinality.limit",
			append([]any{"path", path, "of", of, "limit", s.series, "shown by", by}, args...)...)
	}
	s.warned[of+path] = show - asked
}
