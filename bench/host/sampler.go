package host

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// sample is a measurement of one process.
type sample struct {
	at    time.Time
	pid   int
	took  time.Duration // time since the previous sample
	cores float64       // processors used in that time
	anon  int64
}

// maxSamples is the number of samples kept: three hours of one process at ten samples a second.
const maxSamples = 1 << 17

// Sampler measures the resource usage of processes. The generator uses another one for itself.
type Sampler struct {
	stop chan struct{}
	done sync.WaitGroup

	mu      sync.Mutex
	watched []*watched
	samples []sample
	begun   time.Time             // start of the window
	kernel  map[int]time.Duration // processor time of kernel threads at the start of the window
	machine Machine               // machine totals at the start of the window
	window  Machine               // set at the end of the window
}

// watched is a process under observation.
type watched struct {
	pid     int
	first   counters // counters at the start of the window
	last    counters
	lastAt  time.Time
	peak    int64
	threads threads
	begun   bool // the window has begun
	// blur is the processor time that the process used while its threads were read at both ends of
	// the window.
	blur    time.Duration
	ended   bool
	missing []string
}

// StartSampler samples the processes at once and then at the given interval. The default interval
// is 100 ms. The window begins immediately. Mark begins a new one.
func StartSampler(pids []int, every time.Duration) *Sampler {
	if every <= 0 {
		every = 100 * time.Millisecond
	}
	s := &Sampler{stop: make(chan struct{}), kernel: kernelThreads()}
	for _, pid := range pids {
		s.watched = append(s.watched, &watched{pid: pid})
	}
	s.Mark()
	s.done.Go(func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				s.mu.Lock()
				s.sampleAll()
				s.mu.Unlock()
			case <-s.stop:
				return
			}
		}
	})
	return s
}

// Mark begins a new window.
func (s *Sampler) Mark() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sampleAll()
	s.begun = time.Now()
	s.machine = readMachine()
	for pid := range s.kernel {
		s.kernel[pid], _ = cpu(pid)
	}
	for _, w := range s.watched {
		w.begin()
	}
}

// Stop ends the window and the sampling. It returns the usage of each process in the order given to
// StartSampler. It must be called once.
func (s *Sampler) Stop() []Usage {
	close(s.stop)
	s.done.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sampleAll()
	elapsed := time.Since(s.begun)
	s.window = readMachine().since(s.machine, elapsed)
	// The threads are read soon after their process, because the time between counts only for them.
	var all []Usage
	for _, w := range s.watched {
		all = append(all, w.usage(elapsed))
	}
	for pid, now := range kernelThreads() { // new threads count from 0
		s.window.Kernel += max(0, now-s.kernel[pid])
	}
	return all
}

// Machine returns the activity of the whole machine in the window. It is available after Stop.
func (s *Sampler) Machine() Machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window
}

// Between returns the number of processors that all processes used between two times, and their
// highest anonymous memory.
func (s *Sampler) Between(from, to time.Time) (cores float64, anon int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.watched {
		// samples are weighted by their length, because Mark takes an additional one
		var busy, length float64
		most := int64(0)
		for i := len(s.samples) - 1; i >= 0 && s.samples[i].at.After(from); i-- {
			if at := &s.samples[i]; at.pid == w.pid && !at.at.After(to) {
				busy = busy + at.cores*float64(at.took)
				length = length + float64(at.took)
				most = max(most, at.anon)
			}
		}
		if length > 0 {
			cores += busy / length
			anon += most
		}
	}
	return cores, anon
}

// sampleAll samples each process once.
func (s *Sampler) sampleAll() {
	for _, w := range s.watched {
		before, at := w.last, w.lastAt
		if !w.read() || at.IsZero() {
			continue
		}
		if len(s.samples) >= maxSamples {
			s.samples = append(s.samples[:0], s.samples[maxSamples/4:]...)
		}
		took := max(w.lastAt.Sub(at), 1)
		cores := float64(w.last.cpu-before.cpu) / float64(took)
		s.samples = append(s.samples, sample{w.lastAt, w.pid, took, cores, w.last.anon})
	}
}

// read updates last and the times of a tenth of the threads.
func (w *watched) read() bool {
	if w.ended {
		return false
	}
	now, err := readCounters(w.pid)
	if err == nil && w.last.started != "" && now.started != w.last.started {
		err = errEnded // another process has the same id now
	}
	if err != nil {
		w.noteMissing(err)
		return false
	}
	if err := now.readDisk(w.pid); err != nil {
		w.noteMissing(fmt.Errorf("disk bytes: %w (only its user and root may read them)", err))
	}
	w.last, w.lastAt = now, now.at
	w.peak = max(w.peak, now.anon)
	if w.begun {
		if err := w.threads.step(w.pid); err != nil {
			w.noteMissing(err)
		}
	}
	return true
}

// noteMissing records an error once.
func (w *watched) noteMissing(err error) {
	if errors.Is(err, errEnded) {
		w.ended = true
	}
	text := fmt.Sprintf("process %d: %v", w.pid, err)
	for _, m := range w.missing {
		if m == text {
			return
		}
	}
	w.missing = append(w.missing, text)
}

func (w *watched) begin() {
	w.first, w.peak = w.last, w.last.anon
	if w.ended {
		return
	}
	if err := w.threads.begin(w.pid); err != nil {
		w.noteMissing(err)
	}
	w.begun, w.blur = true, w.since(&w.first)
}

// since returns the processor time that the process has used since c was read.
func (w *watched) since(c *counters) time.Duration {
	now, err := cpu(w.pid)
	if err != nil {
		return 0
	}
	return now - c.cpu
}

func (w *watched) usage(elapsed time.Duration) Usage {
	if !w.ended {
		if err := w.threads.read(w.pid); err != nil {
			w.noteMissing(err)
		}
		w.blur += w.since(&w.last)
	}
	a, b := &w.first, &w.last
	u := Usage{
		Pid: w.pid, Name: strings.TrimSpace(b.name), Elapsed: elapsed,
		Anon: b.anon, File: b.file, PeakAnon: w.peak,
		ReadBytes: b.read - a.read, WrittenBytes: b.written - a.written,
		MinorFaults: b.minor - a.minor, MajorFaults: b.major - a.major,
		Ended: w.ended, Missing: w.missing,
	}
	total := b.cpu - a.cpu
	user, system := b.user-a.user, b.system-a.system
	if user+system > 0 {
		u.User = time.Duration(float64(total) * (float64(user) / float64(user+system)))
	}
	u.System = total - u.User
	var sum switches
	u.Threads, u.Busiest, sum = w.threads.used(total, w.blur)
	u.Voluntary, u.Involuntary = sum.voluntary, sum.involuntary
	return u
}
