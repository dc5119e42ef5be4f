package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench"
)

const nodeCount = 3

// result holds the measurements of one run.
type result struct {
	Commit   string  `json:"commit"`
	Date     string  `json:"date"`
	Machine  string  `json:"machine"`
	Command  string  `json:"command"`
	Rate     float64 `json:"asked_mb_per_second"`
	Interval int     `json:"interval_seconds"`

	// Stream is the verification of the stream. It is nil until the run has reached its end.
	Stream *bench.Verdict `json:"stream,omitempty"`
	// Keys is the number of keys of the compacted topic that had their last value at the end.
	Keys    int      `json:"verified_keys"`
	Errors  []string `json:"errors,omitempty"`
	Samples []sample `json:"samples"`
}

// sample holds the figures of one interval.
type sample struct {
	P99  float64 `json:"p99_ms"` // latency from produce to consume
	Rate float64 `json:"mb_per_second"`
	// bytes of keys and values that were acknowledged, by topic
	Written [2]int64 `json:"written_bytes"`
	// by group: the records read, and the members that read their first record
	GroupRecords [2]int64 `json:"group_records"`
	GroupJoins   [2]int64 `json:"group_joins"`

	CPU             cpuShares       `json:"cpu_percent"`
	GeneratorMemory int64           `json:"generator_memory_bytes"`
	Nodes           [nodeCount]node `json:"nodes"`
}

// cpuShares holds per cent of the time of all processors.
type cpuShares struct {
	Nodes     float64 `json:"nodes"`
	Generator float64 `json:"generator"`
	Kernel    float64 `json:"kernel"` // kernel threads and interrupts
	Others    float64 `json:"others"` // all other processes
	Stolen    float64 `json:"stolen"`
}

// node holds the highest readings of one node in an interval. 0 means that there was no reading.
type node struct {
	Memory      int64 `json:"memory_bytes"` // resident anonymous memory
	Descriptors int64 `json:"descriptors"`
	Mappings    int64 `json:"mappings"`
	Threads     int64 `json:"threads"`
	Goroutines  int64 `json:"goroutines"`
	Disk        int64 `json:"disk_bytes"` // allocated blocks of the data directory

	// These are the last readings of the interval.
	LogBytes   [2]int64 `json:"log_bytes"`   // sizes by topic
	ISRShrinks int64    `json:"isr_shrinks"` // count since the start
}

// add merges a later reading.
func (n *node) add(later node) {
	n.Memory = max(n.Memory, later.Memory)
	n.Descriptors = max(n.Descriptors, later.Descriptors)
	n.Mappings = max(n.Mappings, later.Mappings)
	n.Threads = max(n.Threads, later.Threads)
	n.Goroutines = max(n.Goroutines, later.Goroutines)
	n.Disk = max(n.Disk, later.Disk)
	n.LogBytes, n.ISRShrinks = later.LogBytes, later.ISRShrinks
}

// setStream sets the figures of the stream from the seconds of the interval.
func (s *sample) setStream(seconds []bench.Second) {
	s.Written[streamTopic], s.P99 = 0, round(p99(seconds))
	for _, second := range seconds {
		s.Written[streamTopic] += second.Bytes
	}
	s.Rate = round(float64(s.Written[streamTopic]) / 1e6 / float64(max(1, len(seconds))))
}

// p99 returns the percentile of the consumed records in ms, or 0 if there are none. It interpolates
// within a cell of the heat maps.
func p99(seconds []bench.Second) float64 {
	bounds := bench.HeatBounds
	counts, beyond := make([]float64, len(bounds)), 0.0
	for _, s := range seconds {
		if s.EndToEnd == nil {
			continue // the heat map of this second is that of produce
		}
		for i, n := range s.Heat {
			counts[min(i, len(counts)-1)] += float64(n)
			beyond += float64(n) / 100
		}
	}
	for i, n := range slices.Backward(counts) {
		if n > 0 && n >= beyond {
			return 1000 * bounds[i].Seconds() * math.Pow(float64(bounds[max(0, i-1)])/float64(bounds[i]), beyond/n)
		}
		beyond -= n
	}
	return 0
}

func round(v float64) float64 { return math.Round(v*100) / 100 }

func readResult(path string) (*result, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(result)
	if err = json.Unmarshal(text, r); err == nil && (r.Interval < 1 || r.Interval > 60 || len(r.Samples) == 0) {
		err = errors.New("it has no samples")
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a result of `make bench-soak`: %w", path, err)
	}
	return r, nil
}

// encode returns JSON with one line for each sample.
func (r *result) encode() (string, error) {
	text, err := json.Marshal(r)
	return strings.ReplaceAll(string(text), `{"p99_ms":`, "\n"+`{"p99_ms":`) + "\n", err
}

// replaceFile leaves the old or the new text in the file, also if the process is killed.
func replaceFile(path, text string) error {
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
