package bench

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench/host"
)

// MissingShardsError is returned by Merge if it lacks the results of some shards.
type MissingShardsError struct {
	First          int // the first missing shard
	Missing, Count int
}

func (e *MissingShardsError) Error() string {
	text := fmt.Sprintf("the result of shard %d/%d is missing", e.First, e.Count)
	if e.Missing > 1 {
		text += fmt.Sprintf(", and %d more", e.Missing-1)
	}
	return text
}

// Merge adds the results of all shards of a run, and verifies the records of the whole run. The
// histograms are added without loss. The percentiles of a single second are the highest of any
// shard.
func Merge(shards []*Result) (*Result, error) {
	shards, err := inOrder(shards)
	if err != nil {
		return nil, err
	}
	first := shards[0]
	sum := &Result{
		Schema: ResultSchema, Version: first.Version, Started: first.Started, Command: first.Command, Target: first.Target, Spec: first.Spec,
		Latency: map[string]*Distribution{}, Machine: first.Machine, Host: first.Host, Shards: len(shards),
	}
	sum.Load.Elapsed, sum.Own.Elapsed = first.Load.Elapsed, first.Own.Elapsed
	var parts []*Part
	for _, r := range shards {
		parts = append(parts, r.Part)
		sum.add(r)
	}
	if sum.Verdict, err = checkLedger(sum.Spec, parts); err != nil {
		return nil, err
	}
	for _, r := range shards {
		sum.Verdict.Add(Verdict{Failed: r.Verdict.Failed})
		for _, example := range r.Verdict.Examples {
			if !slices.Contains(sum.Verdict.Examples, example) {
				sum.Verdict.example("shard %v: %s", r.Part.Shard, example)
			}
		}
	}
	if sum.Verdict.NotRead > 0 {
		sum.Verdict.example("a shard stopped reading before all producers had ended")
	}
	for _, name := range kindNames {
		d, err := addDistributions(shards, func(r *Result) *Distribution { return r.Latency[name] })
		if err != nil {
			return nil, err
		}
		if d.Count > 0 {
			sum.Latency[name] = d
		}
	}
	sum.countSamples()
	sum.Hiccups, err = addDistributions(shards, func(r *Result) *Distribution { return r.Hiccups })
	return sum, err
}

// inOrder returns the results by their index, after it has checked that they are the complete set
// of one run.
func inOrder(shards []*Result) ([]*Result, error) {
	if len(shards) == 0 {
		return nil, errors.New("there are no results to merge")
	}
	for _, r := range shards {
		switch first := shards[0]; {
		case r.Interrupted:
			return nil, errors.New("a result is that of an interrupted run: run all shards again")
		case r.Part == nil || r.Part.Count < 2:
			return nil, errors.New("a result is not that of a shard: start all parts with --shard I/N and the same --start-at")
		case r.Part.Run != first.Part.Run || r.Part.Count != first.Part.Count:
			return nil, fmt.Errorf("shards %v and %v belong to different runs: they need the same workload and the same start time",
				first.Part.Shard, r.Part.Shard)
		case r.Target.ClusterID != first.Target.ClusterID:
			return nil, fmt.Errorf("shards %v and %v have measured different clusters", first.Part.Shard, r.Part.Shard)
		case r.Spec.Producers < 1 || r.Spec.Partitions < 1 || r.Part.Index < 0 || r.Part.Index >= r.Part.Count:
			return nil, fmt.Errorf("the result of shard %v is damaged", r.Part.Shard)
		}
	}
	shards = slices.SortedFunc(slices.Values(shards), func(a, b *Result) int { return cmp.Compare(a.Part.Index, b.Part.Index) })
	missing := len(shards)
	for i, r := range shards {
		if i > 0 && r.Part.Index == shards[i-1].Part.Index {
			return nil, fmt.Errorf("there are two results of shard %v", r.Part.Shard)
		}
		if r.Part.Index != i {
			missing = min(missing, i)
		}
	}
	if count := shards[0].Part.Count; len(shards) < count {
		return nil, &MissingShardsError{First: missing, Missing: count - len(shards), Count: count}
	}
	return shards, nil
}

func addDistributions(shards []*Result, of func(*Result) *Distribution) (*Distribution, error) {
	sum := NewLatencies()
	for _, r := range shards {
		if d := of(r); d != nil {
			l, err := d.Latencies()
			if err != nil {
				return nil, fmt.Errorf("shard %v: %w", r.Part.Shard, err)
			}
			sum.Merge(l)
		}
	}
	return NewDistribution(sum), nil
}

// add adds the counts and the remarks of a shard.
func (r *Result) add(shard *Result) {
	named := func(list []string) (all []string) {
		for _, text := range list {
			all = append(all, fmt.Sprintf("shard %v: %s", shard.Part.Shard, text))
		}
		return all
	}
	r.Invalid, r.Disturbed = append(r.Invalid, named(shard.Invalid)...), append(r.Disturbed, named(shard.Disturbed)...)
	for _, note := range shard.Notes {
		if !slices.Contains(r.Notes, note) {
			r.Notes = append(r.Notes, note)
		}
	}
	r.Saturated = r.Saturated || shard.Saturated
	r.Errors = r.Errors + shard.Errors
	r.GoneAfter = max(r.GoneAfter, shard.GoneAfter)
	r.ClocksDiffer = r.ClocksDiffer || shard.ClocksDiffer
	r.Busy, r.NetworkWait = max(r.Busy, shard.Busy), max(r.NetworkWait, shard.NetworkWait)
	r.Own.User, r.Own.System = r.Own.User+shard.Own.User, r.Own.System+shard.Own.System
	r.Load.add(&shard.Load)
	// Several shards may have measured the same broker.
	for _, b := range shard.Brokers {
		if !slices.ContainsFunc(r.Brokers, func(known host.Usage) bool { return sameBroker(known, b) }) {
			r.Brokers = append(r.Brokers, b)
		}
	}
	for i, s := range shard.Series {
		if i == len(r.Series) {
			r.Series = append(r.Series, Second{Second: s.Second})
		}
		r.Series[i].add(&s)
	}
}

func sameBroker(a, b host.Usage) bool {
	if a.Broker != "" && b.Broker != "" {
		return strings.EqualFold(a.Broker, b.Broker)
	}
	return a.Pid == b.Pid && a.Metrics == b.Metrics
}

func (l *Load) add(o *Load) {
	if bytes := float64(l.Bytes + o.Bytes); bytes > 0 {
		l.Ratio = (l.Ratio*float64(l.Bytes) + o.Ratio*float64(o.Bytes)) / bytes
	}
	l.Attempted += o.Attempted
	l.Acked += o.Acked
	l.Failed += o.Failed
	l.Consumed += o.Consumed
	l.Unsent += o.Unsent
	l.Due += o.Due
	l.Records += o.Records
	l.Bytes += o.Bytes
	l.Requests += o.Requests
	l.Fetched += o.Fetched
	l.FetchedBytes += o.FetchedBytes
	l.Fetches += o.Fetches
	l.Asked += o.Asked
	l.Achieved += o.Achieved
	l.MegabytesASecond += o.MegabytesASecond
	l.PeakBacklog += o.PeakBacklog
	l.Churned += o.Churned
	l.PreparedBatches = max(l.PreparedBatches, o.PreparedBatches) // all shards have the same ones
	l.CaughtUpAfter = max(l.CaughtUpAfter, o.CaughtUpAfter)
}

func (s *Second) add(o *Second) {
	highest := func(to, from map[string]float64) map[string]float64 {
		if to == nil {
			return maps.Clone(from)
		}
		for name, ms := range from {
			to[name] = max(to[name], ms)
		}
		return to
	}
	// The heat map shows the end-to-end latency if any shard has one.
	if s.Heat == nil || (s.EndToEnd == nil && o.EndToEnd != nil) {
		s.Heat = slices.Clone(o.Heat)
	} else if (s.EndToEnd == nil) == (o.EndToEnd == nil) {
		for i := range min(len(s.Heat), len(o.Heat)) {
			s.Heat[i] += o.Heat[i]
		}
	}
	s.Produce, s.EndToEnd = highest(s.Produce, o.Produce), highest(s.EndToEnd, o.EndToEnd)
	s.Asked += o.Asked
	s.Acked += o.Acked
	s.Consumed += o.Consumed
	s.Bytes += o.Bytes
	s.Backlog += o.Backlog
	s.OwnCPU += o.OwnCPU
	s.Slip, s.Hiccup = max(s.Slip, o.Slip), max(s.Hiccup, o.Hiccup)
	s.BrokerCPU, s.BrokerAnon = max(s.BrokerCPU, o.BrokerCPU), max(s.BrokerAnon, o.BrokerAnon)
}
