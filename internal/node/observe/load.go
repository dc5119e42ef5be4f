package observe

import (
	"time"

	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/recorder"
)

// Load counts the use of the processors and the disks of a node since its start.
type Load struct {
	CPU     time.Duration `json:"cpu_ns"`  // CPU time of the process
	Cores   int           `json:"cores"`   // cores that the process may use
	Flushes metric.Counts `json:"flushes"` // durations of the flushes of partitions
	Disks   []DiskCounts  `json:"disks"`
}

// DiskCounts counts the work of a node on the disk of a log directory. Directories on one device have the
// same Busy, Requests and Bytes.
type DiskCounts struct {
	Directory string        `json:"directory"`
	Busy      time.Duration `json:"busy_ns"` // time with at least one operation in flight
	Requests  int64         `json:"requests"`
	Bytes     int64         `json:"bytes"`
	// An operation counts when it ends, so only these two show a stall: the number of finished syncs,
	// and whether one is running.
	Syncs   uint64 `json:"syncs"`
	Syncing bool   `json:"syncing,omitempty"`
	// WriteLatency is the typical duration of a small write without a queue. Overloaded is the part of
	// the last ten minutes in which the disk was in the bypass mode, throttled, or holding producers back.
	// Releases up to 0.10.0 leave both out.
	WriteLatency time.Duration `json:"write_latency_ns,omitempty"`
	Overloaded   time.Duration `json:"overloaded_ns,omitempty"`
}

// LoadRate is the load of a node between two reports.
type LoadRate struct {
	CPU   float64            `json:"cpu"` // cores that were in use
	Cores int                `json:"cores"`
	Flush recorder.Quantiles `json:"flush"`
	Disks []DiskRate         `json:"disks"`
}

// DiskRate is the load of the disk of a log directory between two reports.
type DiskRate struct {
	Directory      string  `json:"directory"`
	Busy           float64 `json:"busy"` // share of the time
	IOPS           float64 `json:"iops"`
	BytesPerSecond float64 `json:"bytes_per_second"`
	Stalled        bool    `json:"stalled,omitempty"` // one sync has taken the whole time
}

// loadBetween returns nil if one of the reports lacks the load.
func loadBetween(before, now *Load, elapsed time.Duration) *LoadRate {
	if before == nil || now == nil {
		return nil
	}
	seconds := elapsed.Seconds()
	r := &LoadRate{
		CPU: (now.CPU - before.CPU).Seconds() / seconds, Cores: now.Cores,
		Flush: recorder.QuantilesOf(now.Flushes.Since(&before.Flushes)), Disks: []DiskRate{},
	}
	for i := range min(len(before.Disks), len(now.Disks)) { // the directories of a node change only at its start
		was, is := &before.Disks[i], &now.Disks[i]
		d := DiskRate{
			Directory: is.Directory, Busy: min((is.Busy-was.Busy).Seconds()/seconds, 1),
			IOPS: float64(is.Requests-was.Requests) / seconds, BytesPerSecond: float64(is.Bytes-was.Bytes) / seconds,
		}
		if was.Syncing && is.Syncing && was.Syncs == is.Syncs {
			d.Busy, d.Stalled = 1, true
		}
		r.Disks = append(r.Disks, d)
	}
	return r
}

// DiskSync is the fsync latency of a log directory. It has the fields of syncprobe.Result.
type DiskSync = struct {
	Path       string        `json:"path"`
	Latency    time.Duration `json:"latency_ns"`
	Unfinished bool          `json:"unfinished,omitempty"`
	Error      string        `json:"error,omitempty"`
}
