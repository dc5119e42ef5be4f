//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
)

// perfTestTable is the name of the table with the results of kafka-producer-perf-test.
const perfTestTable = "perftest"

// perfTestJava has what Kafka's script kafka-producer-perf-test.sh passes to Java, and a fixed
// format for numbers.
var perfTestJava = []string{"java", "-Xmx512M", "-Duser.language=en", "-XX:+UseG1GC", "org.apache.kafka.tools.ProducerPerformance"}

func (s *session) perfTestOnDisk(ctx context.Context) (summary.Table, error) {
	if err := s.warm(ctx, s.brokers[other], load{}); err != nil {
		return summary.Table{}, err
	}
	return s.perfTest(ctx, s.brokers, "the machine's disk")
}

func (s *session) perfTestOnVolume(ctx context.Context) (summary.Table, error) {
	if err := s.startOnVolume(ctx); err != nil {
		return summary.Table{}, err
	}
	return s.perfTest(ctx, s.onVolume, "cloud volume")
}

// perfTestCase is a way to run the tool against one broker.
type perfTestCase struct {
	name       string
	kind       int
	durability string
	partitions int
	flags      []string
}

// largeBatches is the remedy on the side of the producer for the latency of a disk.
const largeBatches = "batch.size=262144"

// The default topic has one partition, as one that the tool creates by its first record does.
var perfTestCases = []perfTestCase{
	{name: "default", kind: other, partitions: 1},
	{name: "default", kind: millrace, partitions: 1},
	{name: "replicated", kind: millrace, partitions: 1, durability: "replicated"},
	{name: "large batches", kind: other, partitions: 6, flags: []string{"--command-property", largeBatches}},
	{name: "large batches", kind: millrace, partitions: 6, flags: []string{"--command-property", largeBatches}},
}

// perfTestRows has the indexes of the perfTestCases that each row compares.
var perfTestRows = [][2]int{{0, 1}, {0, 2}, {3, 4}}

// perfTest measures two brokers with Kafka's own tool.
func (s *session) perfTest(ctx context.Context, brokers [2]*cluster, label string) (t summary.Table, err error) {
	if c := brokers[other]; c.isKafka() && !s.small { // it has not served this client yet
		if _, _, err := s.runPerfTest(ctx, c, perfTestCases[0]); err != nil {
			return t, err
		}
	}
	var names []string
	for _, pc := range perfTestCases {
		names = append(names, s.names()[pc.kind]+", "+pc.name)
	}
	windows := make([][]*bench.Result, len(names))
	rounds, err := s.rounds(ctx, fewPairs, names, func(contender int) (sample, error) {
		pc := perfTestCases[contender]
		throughput, window, err := s.runPerfTest(ctx, brokers[pc.kind], pc)
		windows[contender] = append(windows[contender], window)
		return sample{values: []float64{throughput}}, err
	})
	if err != nil {
		return t, err
	}
	for _, pair := range perfTestRows {
		// The windows lack the CPU time of the tool, so they cannot tell whether a run was disturbed.
		usage, _ := usageOf(label+", "+perfTestCases[pair[millrace]].name, [2][]*bench.Result{windows[pair[other]], windows[pair[millrace]]})
		row := summary.Row{Label: usage.Label + ", throughput", Unit: "MB/s", Higher: true}
		fill(&row, 0, rounds, pair)
		t.Add(summary.Table{Rows: []summary.Row{row}, Usage: []summary.Usage{usage}})
	}
	return t, nil
}

// runPerfTest runs the tool on a new topic until its second report. It returns the MB/s of that
// report, and the CPU time of the broker and of the machine since the first.
func (s *session) runPerfTest(ctx context.Context, c *cluster, pc perfTestCase) (throughput float64, window *bench.Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	free := freeBytes(c.dir)
	topic, remove, err := createTopic(ctx, load{spec: bench.Spec{Partitions: pc.partitions}, durability: pc.durability}, c)
	if err != nil {
		return 0, nil, err
	}
	cmd := exec.CommandContext(ctx, kafkaScript, slices.Concat(perfTestJava, []string{"--bootstrap-server", c.addresses[0], "--topic", topic},
		strings.Fields(summary.PerfTestFlags), pc.flags, pick(s, nil, []string{"--reporting-interval", "300"}))...)
	cmd.Stderr = os.Stderr
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, nil, err
	}
	sampler := host.StartSampler(c.target().Pids, time.Hour)
	throughput, err = secondReport(output, sampler.Mark)
	window = &bench.Result{Brokers: sampler.Stop()}
	window.Machine = sampler.Machine()
	_ = cmd.Process.Kill() // the process may have ended
	_ = cmd.Wait()
	if err != nil {
		return 0, nil, fmt.Errorf("%s: %w", c.name, err)
	}
	err = errors.Join(remove(), c.awaitNoDirectories(ctx, topic), awaitDeletion(ctx, c.dir, free))
	syscall.Sync()
	c.awaitIdle()
	return throughput, window, err
}

// secondReport returns the MB/s of the tool's second report, because its own JIT compiler is busy
// during the first. It converts the records, because the tool's "MB" are MiB. It calls atFirst
// when the first report arrives.
func secondReport(output io.Reader, atFirst func()) (float64, error) {
	reports := 0
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var records int
		var perSecond float64
		if _, err := fmt.Sscanf(lines.Text(), "%d records sent, %g records/sec", &records, &perSecond); err != nil {
			continue
		}
		if reports++; reports == 2 {
			return perSecond * valueBytes / 1e6, nil
		}
		atFirst()
	}
	return 0, fmt.Errorf("kafka-producer-perf-test ended after %d of 2 reports", reports)
}
