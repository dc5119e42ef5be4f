package host

import "time"

// Usage holds the resource usage of a process in a window.
type Usage struct {
	Pid    int    `json:"pid"`
	Name   string `json:"name"`
	Broker string `json:"broker,omitempty"` // HOST:PORT, if it is known
	// Metrics is the URL from which the figures are, for a process on another machine. Only the
	// processor time and the memory are then known. The time is all in User. Anon is all resident
	// memory, with the mapped files.
	Metrics string        `json:"metrics,omitempty"`
	Elapsed time.Duration `json:"elapsed_ns"`

	// User + System is exact. The kernel estimates how the time divides between them.
	User   time.Duration `json:"user_ns"`
	System time.Duration `json:"system_ns"`
	// Threads holds the processor time by thread name, without numbers at the end of the names.
	Threads map[string]time.Duration `json:"threads_ns,omitempty"`
	Busiest time.Duration            `json:"busiest_thread_ns"` // processor time of the busiest single thread

	Anon int64 `json:"rss_anon"` // bytes at the end of the window
	// mapped files at the end of the window; the kernel may reclaim them
	File        int64 `json:"rss_file"`
	PeakAnon    int64 `json:"rss_anon_peak"`
	Voluntary   int64 `json:"voluntary_switches"`
	Involuntary int64 `json:"involuntary_switches"`
	ReadBytes   int64 `json:"disk_read_bytes"` // bytes read from the block layer
	// WrittenBytes counts bytes of pages that became dirty. A mapped page counts once for each
	// write-back.
	WrittenBytes int64 `json:"disk_write_bytes"`
	MinorFaults  int64 `json:"minor_faults"`
	MajorFaults  int64 `json:"major_faults"`

	// Ended is set if the process ended before the window did. The figures are then those of the
	// last sample.
	Ended bool `json:"ended,omitempty"`
	// figures that could not be measured, with the reason
	Missing []string `json:"missing,omitempty"`
}

// CPU returns the processor time in the window.
func (u *Usage) CPU() time.Duration { return u.User + u.System }

// Cores returns the mean number of processors used.
func (u *Usage) Cores() float64 {
	if u.Elapsed <= 0 {
		return 0
	}
	return float64(u.CPU()) / float64(u.Elapsed)
}

// ended is the name for the processor time of threads that ended between two samples.
const ended = "(threads that ended)"
