//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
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
	name       string
	rate       float64 // MB/s of all producers; 0: the peak, without a consumer
	partitions int
	keys       bool // each record goes to a random partition, instead of each batch
	lagging    int  // consumers that begin at the first record after the warm-up
	cold       bool // their backlog is evicted from the page cache
	warmUp     time.Duration
}

// volumeCases ends with the case whose deletion keeps the brokers busy for the longest time.
var volumeCases = []volumeCase{
	{name: "replay", rate: 30, partitions: 12, lagging: 3, warmUp: 15 * time.Second},
	{name: "cold", rate: 30, partitions: 12, lagging: 1, cold: true, warmUp: 20 * time.Second},
	{name: "keys", rate: 40, partitions: 100, keys: true, warmUp: 10 * time.Second},
	{name: "peak", partitions: 12, warmUp: 8 * time.Second},
	{name: "peak-keys", partitions: 100, keys: true, warmUp: 8 * time.Second},
	{name: "wide", rate: 10, partitions: 2000, keys: true, warmUp: 15 * time.Second},
}

func (s *session) volumeSteps() (steps []step) {
	for _, vc := range volumeCases {
		steps = append(steps, step{"volume", vc.name, 0, func(ctx context.Context) (summary.Table, error) { return s.measureOnVolume(ctx, vc) }})
	}
	return steps
}

// rows returns the rows of the case, which are the first figures of volumeLoad.run.
func (vc volumeCase) rows() []summary.Row {
	row := func(id, label, unit string) summary.Row {
		return summary.Row{ID: vc.name + "-" + id, Label: "`" + vc.name + "`, " + label, Unit: unit, Higher: unit == "MB/s"}
	}
	rows := []summary.Row{row("throughput", "throughput", "MB/s")}
	if vc.rate > 0 {
		rows = append(rows, row("median", "median", "ms"), row("p99", "p99", "ms"))
	}
	if vc.lagging > 0 {
		rows = append(rows, row("lagging", "lagging consumers", "MB/s"))
	}
	return rows
}

func (s *session) measureOnVolume(ctx context.Context, vc volumeCase) (t summary.Table, err error) {
	if s.volume == nil {
		if err := s.startOnVolume(ctx); err != nil {
			return t, err
		}
	}
	dirty := 0
	if vc.rate == 0 {
		dirty = peakDirtyBytes
	}
	if err := s.volume.LimitDirtyPages(dirty); err != nil {
		return t, err
	}
	t.Rows, err = s.inTurns(ctx, 1, vc.rows(), func(kind int) (sample, error) { return s.runOnVolume(ctx, s.onVolume[kind], vc) })
	return t, err
}

// startOnVolume makes the volume, starts both brokers on it, and warms up Kafka's JIT compiler.
func (s *session) startOnVolume(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if s.volume, err = volume.New(s.profile, self, "-serve-volume", "-profile", s.profile, fmt.Sprint("-small=", s.small)); err != nil {
		return err
	}
	s.onVolume = s.newClusters(s.volume.Path())
	for _, c := range s.onVolume {
		c.defaultRetention = true
	}
	if err := startAll(ctx, s.onVolume, 1); err != nil {
		return err
	}
	if c := s.onVolume[other]; c.isKafka() {
		log.Print("  warm-up of Kafka")
		_, err = s.runOnVolume(ctx, c, volumeCase{rate: 30, partitions: 12, lagging: 1, warmUp: 33 * time.Second})
	}
	return err
}

func (s *session) removeVolume() {
	if s.volume == nil {
		return
	}
	stop(s.onVolume)
	if err := s.volume.Close(); err != nil {
		log.Printf("remove the volume at %s: %v", s.volume.Path(), err)
	}
	s.volume = nil
}

// runOnVolume runs a case on a new topic, and leaves the volume idle for the next run.
func (s *session) runOnVolume(ctx context.Context, c *cluster, vc volumeCase) (sample, error) {
	if s.small {
		vc.rate /= 10
		vc.partitions = min(vc.partitions, 20)
		vc.warmUp = 500 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	free := freeBytes(c.dir)
	topic, remove, err := createTopic(ctx, load{spec: bench.Spec{Partitions: vc.partitions}}, c)
	if err != nil {
		return sample{}, err
	}
	l := volumeLoad{volumeCase: vc, cluster: c, topic: topic}
	figures, err := l.run(ctx, pick(s, 12*time.Second, time.Second))
	if err != nil {
		return sample{}, fmt.Errorf("%s: %w", c.name, err)
	}
	err = errors.Join(remove(), c.awaitNoDirectories(ctx, topic), awaitDeletion(ctx, c.dir, free))
	syscall.Sync()
	c.awaitIdle()
	return sample{values: figures}, err
}
