package fuzz

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// engineWorld is a log directory in memory. Its background work runs only in runJobs.
type engineWorld struct {
	t    T
	fs   *vfs.Mem
	d    *engine.Dir
	jobs []func()
	boot int
	now  int64
}

func newEngineWorld(t T, fs *vfs.Mem) *engineWorld {
	return &engineWorld{t: t, fs: fs, now: 1_000_000}
}

var engineConfig = engine.Config{SegmentBytes: 1000, IndexInterval: 200, KeepAll: true}

func (w *engineWorld) open(c engine.Config) *engine.Log {
	r := rand.New(rand.NewPCG(1, 2))
	d, err := engine.OpenDir(engine.DirOptions{FS: w.fs, Path: "/data", Go: func(job func()) { w.jobs = append(w.jobs, job) },
		BootID: fmt.Sprint("boot ", w.boot), Rand: r.Uint64})
	if err != nil {
		w.t.Fatal("open:", err)
	}
	w.d = d
	return d.Log("t", engineTopicID, 0, c)
}

func (w *engineWorld) runJobs() {
	for len(w.jobs) > 0 {
		job := w.jobs[0]
		w.jobs = w.jobs[1:]
		job()
	}
}

// retry calls f until it no longer returns engine.ErrWait.
func (w *engineWorld) retry(f func() error) error {
	for range 100 {
		if err := f(); !errors.Is(err, engine.ErrWait) {
			return err
		}
		w.runJobs()
	}
	return errors.New("waits for ever")
}

func (w *engineWorld) append(l *engine.Log, b record.Batch, epoch int32) (a engine.Appended, err error) {
	err = w.retry(func() (err error) {
		a, err = l.Append(b, epoch, w.now)
		return err
	})
	return a, err
}

func engineBatch(o record.BuildOptions, n, size int) record.Batch {
	var w record.Builder
	w.Reset(o)
	for i := range n {
		w.Add(int64(1000+i), []byte("key"), bytes.Repeat([]byte{byte(i)}, size))
	}
	_, b, err := w.Build(nil)
	if err != nil {
		panic(err)
	}
	return b
}

// EngineLog runs a sequence of operations on a log and compares it with a list of batches. The
// operations append, repeat, flush, roll, truncate, delete, stop cleanly, kill the process and cut
// the power. Synced batches must not be lost, no other batches may appear, and a repeated batch
// must always be recognised.
func EngineLog(t T, ops []byte) {
	defer budget(t, len(ops), 512<<20)()
	ops = ops[:min(len(ops), 200)]
	m := &engineModel{logModel: newLogModel(t)}
	m.l = m.world.open(engineConfig)
	eachOperation(ops, m.do)
	m.compare("at the end")
}

// eachOperation calls do for each byte, with the next byte as its argument.
func eachOperation(ops []byte, do func(op, argument byte)) {
	for i := range ops {
		argument := byte(0)
		if i+1 < len(ops) {
			argument = ops[i+1]
		}
		do(ops[i], argument)
	}
}

// logModel has a log and the batches that it must hold.
type logModel struct {
	world    *engineWorld
	l        *engine.Log
	batches  []record.Batch // batches with base offset and epoch
	promised int64
	next     map[int64]int32
}

func newLogModel(t T) logModel {
	return logModel{world: newEngineWorld(t, vfs.NewMem()), next: map[int64]int32{}}
}

type engineModel struct {
	logModel
	start int64
	// forgotten is the offset below which batches were deleted before a power cut. Repeats of them
	// need not be recognised.
	forgotten int64
	epoch     int32
}

func (m *logModel) end() int64 {
	if n := len(m.batches); n > 0 {
		return m.batches[n-1].NextOffset()
	}
	return 0
}

func (m *logModel) must(err error) {
	m.world.t.Helper()
	must(m.world.t, err)
}

func (m *engineModel) do(op, argument byte) {
	w := m.world
	switch op {
	case 'a':
		m.append(engineBatch(record.BuildOptions{}, 1+int(argument%3), int(argument)))
	case 'A', 'B': // an idempotent producer
		pid := int64(op)
		m.append(engineBatch(record.BuildOptions{Idempotent: true, ProducerID: pid, BaseSequence: m.next[pid]}, 1+int(argument%3), int(argument%50)))
	case 'b': // repeat the last batch of a producer
		for i := len(m.batches) - 1; i >= 0; i-- {
			if b := m.batches[i]; b.ProducerID() >= 0 && b.NextOffset() > m.forgotten {
				a, err := w.append(m.l, bytes.Clone(b), m.epoch)
				if err != nil || !a.Duplicate || a.BaseOffset != b.BaseOffset() {
					w.t.Fatalf("batch %d-%d again: %+v, %v", b.BaseOffset(), b.LastOffset(), a, err)
				}
				break
			}
		}
	case 'e':
		m.epoch++
	case 'f':
		to, err := m.l.Flush()
		m.must(err)
		if to != m.l.LogEnd() {
			w.t.Fatalf("flushed to %d of %d", to, m.l.LogEnd())
		}
		m.promised = m.end()
	case 'r':
		m.must(m.l.Roll())
	case 't':
		m.truncate(int64(argument) * m.end() / 256)
	case 'd':
		to := m.start + int64(argument)*(m.end()-m.start)/256
		m.must(m.l.DeleteBefore(to))
		m.start = max(m.start, to)
		_, err := m.l.Retain(w.now, m.end())
		m.must(err)
	case 'i':
		m.l.Idle(w.now, 0)
		w.runJobs()
		m.must(w.d.Err())
		m.promised = m.end()
	case 'x':
		w.now += 1000
		m.must(w.d.Tick(w.now))
		w.runJobs()
	case 'c':
		m.must(w.d.Close(true))
		w.runJobs()
		m.promised = m.end()
		m.l = w.open(engineConfig)
		m.compare("after a clean stop")
	case 'k':
		w.jobs = nil
		clone := w.fs.CrashClone(rand.New(rand.NewPCG(1, 1)), 100)
		_ = w.d.Close(false)
		w.jobs = nil
		w.fs = clone
		m.l = w.open(engineConfig)
		m.compare("after a kill")
	case 'p':
		w.jobs = nil
		clone := w.fs.CrashClone(rand.New(rand.NewPCG(uint64(argument), 3)), int(argument)%101)
		_ = w.d.Close(false)
		w.jobs = nil
		w.fs, w.boot = clone, w.boot+1
		m.l = w.open(engineConfig)
		m.must(w.retry(m.l.Ready))
		if m.l.LogEnd() < m.promised {
			w.t.Fatalf("log end %d after a power cut, promised %d", m.l.LogEnd(), m.promised)
		}
		m.cut(m.l.LogEnd())
		if end := m.l.LogEnd(); m.end() < end && end <= m.start {
			// No file is left. The log begins at the offset up to which records were deleted, and
			// later ones are lost.
			m.cut(0)
		}
		m.start = min(m.start, m.l.LogEnd()) // the deleted records would have been lost anyway
		if len(m.batches) == 0 {
			// An empty log begins at the offset in the newest durable table of logs.
			m.start = m.l.LogStart()
		}
		m.forgotten = m.start
		m.compare("after a power cut")
	}
}

func (m *engineModel) append(b record.Batch) {
	a, err := m.world.append(m.l, b, m.epoch)
	m.must(err)
	if (a.BaseOffset != m.end() && len(m.batches) > 0) || a.Duplicate {
		m.world.t.Fatalf("%+v at %d", a, m.end())
	}
	if b.ProducerID() >= 0 {
		m.next[b.ProducerID()] = record.AddSequence(b.LastSequence(), 1)
	}
	m.batches = append(m.batches, b)
}

func (m *engineModel) truncate(to int64) {
	if to < m.start || m.end() == 0 {
		return
	}
	m.must(m.l.TruncateTo(to))
	m.cut(to)
	// A log without batches may end above 0.
	m.start, m.promised = min(m.start, m.l.LogEnd()), min(m.promised, m.end())
	m.compare("after a truncation")
}

// cut removes the batches that end after the offset.
func (m *engineModel) cut(to int64) {
	n := len(m.batches)
	for n > 0 && m.batches[n-1].NextOffset() > to {
		n--
	}
	m.batches = m.batches[:n]
	m.next = map[int64]int32{}
	for _, b := range m.batches {
		if b.ProducerID() >= 0 {
			m.next[b.ProducerID()] = record.AddSequence(b.LastSequence(), 1)
		}
	}
}

// compare reads the whole log and compares it with the batches.
func (m *engineModel) compare(when string) {
	w := m.world
	m.must(w.retry(m.l.Ready))
	if got := m.l.LogEnd(); len(m.batches) > 0 && got != m.end() {
		w.t.Fatalf("%s: log end %d, want %d", when, got, m.end())
	}
	start := m.l.LogStart()
	if start != m.start && len(m.batches) > 0 {
		w.t.Fatalf("%s: log start %d, want %d", when, start, m.start)
	}
	var got []byte
	for at := start; at < m.l.LogEnd(); {
		var s vfs.Slice
		m.must(w.retry(func() (err error) {
			s, err = m.l.Read(at, m.l.LogEnd(), 300, true, true)
			return err
		}))
		p := make([]byte, s.Length)
		if _, err := s.ReadAt(p, 0); err != nil && err != io.EOF {
			w.t.Fatal(err)
		}
		s.Release()
		before := at
		for len(p) > 0 {
			b, rest, err := record.Next(p)
			if err != nil {
				break // an incomplete batch
			}
			got = append(got, b...)
			at = b.NextOffset()
			p = rest
		}
		if at == before {
			w.t.Fatalf("%s: nothing to read at %d of %d", when, at, m.l.LogEnd())
		}
	}
	var want []byte
	for _, b := range m.batches {
		if b.NextOffset() > start {
			want = append(want, b...)
		}
	}
	if !bytes.Equal(got, want) {
		w.t.Fatalf("%s: %d bytes read from %d on, %d appended, different", when, len(got), start, len(want))
	}
}
