//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/internal/volume"
)

// sustainedTable is the name of the table "The sustained peak".
const sustainedTable = "sustained"

// sustainedLoad is the workload that page.txt describes, without the size of its batches. Kafka
// reaches the limit of the dirty pages within the warm-up.
var sustainedLoad = bench.Spec{Producers: 16, Partitions: 6, Consume: "after", Warmup: 5 * time.Second, Duration: 12 * time.Second}

// sustainedOnDisk gives Kafka only the warm-up of the run, because its code handles few requests.
func (s *session) sustainedOnDisk(ctx context.Context) (summary.Table, error) {
	own := ownClusters{name: sustainedTable, nodes: 1, configure: func(c *cluster) { c.frequentRetention = true }}
	if err := s.needOwnClusters(ctx, own); err != nil {
		return summary.Table{}, err
	}
	return s.sustainedPeak(ctx, "the machine's disk", 900, rate.withID(""))
}

// sustainedOnVolume has batches of 64 KB, because with smaller ones the CPU would limit Kafka.
func (s *session) sustainedOnVolume(ctx context.Context) (summary.Table, error) {
	if err := s.startOnVolume(ctx); err != nil {
		return summary.Table{}, err
	}
	s.brokers = s.onVolume
	return s.sustainedPeak(ctx, "cloud volume", 64, rate.withID(summary.SustainedID))
}

// sustainedPeak measures the peak while retention deletes, in batches of so many records. Retention
// keeps more than the dirty pages, so no record is deleted before the disk has it.
func (s *session) sustainedPeak(ctx context.Context, label string, records int, throughput figure) (t summary.Table, err error) {
	spec := sustainedLoad
	spec.BatchRecords = records
	spec.TopicConfigs = map[string]string{"segment.bytes": "134217728", "retention.bytes": "134217728"}
	l := load{spec: s.scaled(spec)}
	lift, err := volume.LimitDirtyPages(s.brokers[other].dir, peakDirtyBytes)
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, lift()) }()
	var notes []string
	variants := s.andOS(label)
	t, err = s.measure(ctx, variants, fewPairs, []figure{throughput}, func(contender int) (r *bench.Result, err error) {
		kind, run := contenderLoad(variants, contender, l)
		c := s.brokers[kind]
		free := freeBytes(c.dir)
		var remove func() error
		if run.spec.Topic, remove, err = createTopic(ctx, run, c); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, remove(), awaitDeletion(ctx, c.dir, free)) }()
		r, err = s.besideDisks(kind, func(c *cluster) (*bench.Result, error) {
			return c.run(ctx, run, bench.Setup{Append: true, Unread: true})
		})
		if err != nil {
			return nil, err
		}
		deleted, err := c.deletedEverywhere(ctx, run.spec.Topic)
		note := fmt.Sprintf("In a run %q, %s wrote too little for retention to delete in each partition.", label, c.name)
		if !deleted && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
		return r, err
	})
	t.Notes = append(t.Notes, notes...)
	return t, err
}
