//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"syscall"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/internal/volume"
)

// pageProfile is the profile of the volume that BENCHMARKS.md describes.
const pageProfile = "cloud"

// peakDirtyBytes limits the dirty pages at the peak, so that a short run shows the throughput that
// the disk sustains, also for a broker that does not sync.
const peakDirtyBytes = 500 << 20

// volumeCase is a workload on the modelled volume.
type volumeCase struct {
	name, label string
	rate        float64 // MB/s of all producers; 0: the peak, without a consumer
	spike       float64 // MB/s in the traffic spikes; 0: the rate is steady
	partitions  int
	keys        bool          // each record goes to a random partition, instead of each batch
	lagging     int           // consumers that begin at the first record after the warm-up
	cold        bool          // their backlog is evicted from the page cache
	warmUp      time.Duration // also the time by which the lagging consumers are behind
	length      time.Duration // measured time; only a run of latencyRun or more has rows with latencies
}

// A case with traffic spikes has one in the last spikeSeconds of each spikePeriodSeconds.
const (
	spikeSeconds       = 3
	spikePeriodSeconds = 10
)

// secondsFor returns the time since the start in which the producers of a case send so many MB.
func (vc volumeCase) secondsFor(megabytes float64) float64 {
	if vc.spike == 0 {
		return megabytes / vc.rate
	}
	calm := vc.rate * (spikePeriodSeconds - spikeSeconds)
	period := calm + vc.spike*spikeSeconds
	periods := math.Floor(megabytes / period)
	rest := megabytes - periods*period
	return periods*spikePeriodSeconds + min(rest, calm)/vc.rate + max(0, rest-calm)/vc.spike
}

// volumeCases ends with the case whose deletion keeps the brokers busy for the longest time.
var volumeCases = []volumeCase{
	// Linux begins to write Kafka's dirty pages after 30 to 35 s, so the last spike meets that.
	{name: "spikes", label: "traffic spikes", rate: 25, spike: 90, partitions: 12, warmUp: 2 * time.Second, length: 40 * time.Second},
	{name: "replay", label: "replay", rate: 30, partitions: 12, lagging: 3, warmUp: 8 * time.Second, length: latencyRun},
	{name: "cold", label: "cold backlog", rate: 30, partitions: 12, lagging: 1, cold: true, warmUp: 5 * time.Second, length: 3 * time.Second},
	{name: "keys", label: "100 partitions", rate: 40, partitions: 100, keys: true, warmUp: 10 * time.Second, length: latencyRun},
	{name: "peak", label: "peak of full batches", partitions: 12, warmUp: 8 * time.Second, length: 5 * time.Second},
	{name: "peak-keys", label: "peak", partitions: 100, keys: true, warmUp: 8 * time.Second, length: 5 * time.Second},
	{name: "wide", label: "2,000 partitions", rate: 10, partitions: 2000, keys: true, warmUp: 8 * time.Second, length: latencyRun},
	// Millrace's journal grows during the warm-up, and the run then meets the write-back of both brokers.
	{name: "many", label: "3,000 partitions", rate: 40, partitions: 3000, warmUp: 25 * time.Second, length: 15 * time.Second},
}

// volumeSteps begins with Kafka's own tool, whose runs also warm up Kafka for the cases.
func (s *session) volumeSteps() []step {
	steps := []step{{perfTestTable, "volume", 0, s.perfTestOnVolume}}
	for _, vc := range volumeCases {
		steps = append(steps, step{"volume", vc.name, 0, func(ctx context.Context) (summary.Table, error) { return s.measureOnVolume(ctx, vc) }})
	}
	return append(steps, step{sustainedTable, "volume", 0, s.sustainedOnVolume})
}

// figures returns the rows of the case, and their values in the result of a run.
func (vc volumeCase) figures(r volumeResult) (rows []summary.Row, values []float64) {
	add := func(id, label, unit string, value float64) {
		rows = append(rows, summary.Row{ID: "volume-" + vc.name + "-" + id, Label: vc.label + ", " + label,
			Unit: unit, Higher: unit == "MB/s", Latency: unit == "ms"})
		values = append(values, value)
	}
	if vc.rate == 0 {
		add("throughput", "throughput", "MB/s", r.throughput)
	}
	if vc.length >= latencyRun {
		add("median", "median", "ms", r.median)
		add("p99", "p99", "ms", r.p99)
	}
	if vc.lagging > 0 {
		add("lagging", "throughput of lagging consumers", "MB/s", r.replayed)
	}
	return rows, values
}

func (s *session) measureOnVolume(ctx context.Context, vc volumeCase) (t summary.Table, err error) {
	if err := s.startOnVolume(ctx); err != nil {
		return t, err
	}
	if vc.rate == 0 {
		lift, failed := volume.LimitDirtyPages(s.volume.Path(), peakDirtyBytes)
		if failed != nil {
			return t, failed
		}
		defer func() { err = errors.Join(err, lift()) }()
	}
	rows, _ := vc.figures(volumeResult{})
	var behind [2]int
	t.Rows, err = s.inTurns(ctx, fewPairs, rows, func(kind int) (sample, error) {
		r, err := s.runOnVolume(ctx, s.onVolume[kind], vc)
		if vc.length >= latencyRun && r.median > queueMedian {
			behind[kind]++
		}
		_, values := vc.figures(r)
		return sample{values: values}, err
	})
	for i := range t.Rows {
		for kind, runs := range behind {
			t.Rows[i].Behind[kind] = 3*runs >= s.pairCount(fewPairs)
		}
	}
	return t, err
}

// newVolume makes a volume whose blocks a copy of this program serves, with further flags.
func (s *session) newVolume(profile string, flags ...string) (*volume.Volume, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return volume.New(profile, append([]string{self, "-serve-volume", "-profile", profile, fmt.Sprint("-small=", s.small)}, flags...)...)
}

// startOnVolume makes the volume, starts both brokers on it, and warms up Kafka's JIT compiler. It
// does nothing if an earlier step has done so.
func (s *session) startOnVolume(ctx context.Context) (err error) {
	if s.volume != nil {
		return nil
	}
	if s.volume, err = s.newVolume(s.profile); err != nil {
		return err
	}
	s.onVolume = s.newClusters(s.volume.Path())
	for _, c := range s.onVolume {
		c.frequentRetention = s.retentionOnVolume
	}
	if err := startAll(ctx, s.onVolume, 1); err != nil {
		return err
	}
	if c := s.onVolume[other]; c.isKafka() {
		log.Print("  warm-up of Kafka")
		_, err = s.runOnVolume(ctx, c, volumeCase{rate: 30, partitions: 12, lagging: 1, warmUp: 15 * time.Second, length: 5 * time.Second})
	}
	return err
}

func (s *session) removeVolume() {
	if s.volume == nil {
		return
	}
	stop(s.onVolume)
	closeVolume(s.volume)
	s.volume = nil
}

func closeVolume(v *volume.Volume) {
	if err := v.Close(); err != nil {
		log.Printf("remove the volume at %s: %v", v.Path(), err)
	}
}

// runOnVolume runs a case on a new topic, and leaves the volume idle for the next run.
func (s *session) runOnVolume(ctx context.Context, c *cluster, vc volumeCase) (volumeResult, error) {
	if s.small {
		vc.rate /= 10
		vc.spike /= 10
		vc.partitions = min(vc.partitions, 20)
		vc.warmUp = 500 * time.Millisecond
		vc.length = time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	free := freeBytes(c.dir)
	topic, remove, err := createTopic(ctx, load{spec: bench.Spec{Partitions: vc.partitions}}, c)
	if err != nil {
		return volumeResult{}, err
	}
	l := volumeLoad{volumeCase: vc, cluster: c, topic: topic}
	r, err := l.run(ctx)
	if err != nil {
		return r, fmt.Errorf("%s: %w", c.name, err)
	}
	err = errors.Join(remove(), c.awaitNoDirectories(ctx, topic), awaitDeletion(ctx, c.dir, free))
	syscall.Sync()
	c.awaitIdle()
	return r, err
}
