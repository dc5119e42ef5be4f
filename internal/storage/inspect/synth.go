package inspect

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Synth writes a log directory with sample logs. It has a partition of plain records, one with
// transactions, one that was compacted, and one for each fault, with the name of the fault. The
// directory must be new or empty. The same seed produces the same logs.
func Synth(fs vfs.FS, dir string, seed uint64, faults []Class) error {
	if entries, err := fs.ReadDir(dir); err == nil && len(entries) > 0 {
		return fmt.Errorf("%s is not empty", dir)
	}
	s := &synth{r: rand.New(rand.NewPCG(seed, 0)), now: synthBegins}
	d, err := engine.OpenDir(engine.DirOptions{FS: fs, Path: dir, Go: s.later, NodeID: 1, Rand: s.r.Uint64})
	if err != nil {
		return err
	}
	names := []string{"plain", "transactional", "compacted"}
	for _, class := range faults {
		names = append(names, string(class))
	}
	for _, name := range names {
		if err := s.fill(d, name); err != nil {
			_ = d.Close(false) // the first error is the one to report
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	err = d.Close(true)
	s.work()
	for i := 0; i < len(faults) && err == nil; i++ {
		if err = Spoil(fs, filepath.Join(dir, string(faults[i])+"-0"), faults[i], s.r); err != nil {
			err = fmt.Errorf("%s: %w", faults[i], err)
		}
	}
	return err
}

const (
	synthBegins  = 1_767_225_600_000 // 2026-01-01
	synthBatches = 160
	synthSegment = 64 << 10
)

// synth writes the logs with the engine. The engine's background jobs run in work.
type synth struct {
	r   *rand.Rand
	now int64
	w   record.Builder

	mu   sync.Mutex
	jobs []func()
}

func (s *synth) later(job func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.jobs = append(s.jobs, job)
}

// work runs the background jobs, and the jobs that these start.
func (s *synth) work() {
	for {
		s.mu.Lock()
		jobs := s.jobs
		s.jobs = nil
		s.mu.Unlock()
		if len(jobs) == 0 {
			return
		}
		for _, job := range jobs {
			job()
		}
	}
}

func (s *synth) fill(d *engine.Dir, name string) error {
	id := wire.NewUUID(s.r.Uint64)
	compacted := name == "compacted"
	l := d.Log(name, id, 0, engine.Config{SegmentBytes: synthSegment, IndexInterval: 2048, RetentionMs: -1, Compacted: compacted, MinCleanableRatio: -1})
	producers := []*synthProducer{{id: -1}, {id: 1000}, {id: 1001}}
	if name != "plain" {
		producers = append(producers, &synthProducer{id: 2000, txn: true}, &synthProducer{id: 2001, txn: true})
	}
	for i := range synthBatches {
		epoch := int32(i * 3 / synthBatches)
		if err := s.append(l, s.batch(producers[s.r.IntN(len(producers))]), epoch); err != nil {
			return err
		}
	}
	for _, p := range producers {
		if p.open {
			if err := s.append(l, p.end(s.r.IntN(2) == 0, s.now), 2); err != nil {
				return err
			}
		}
	}
	l.NoteHighWatermark(l.LogEnd())
	if !compacted {
		return nil
	}
	if _, err := l.Flush(); err != nil {
		return err
	}
	_, err := engine.NewCleaner(engine.CleanerOptions{KeyBytes: 1 << 20}).Clean(l, s.now, l.LogEnd())
	return err
}

func (s *synth) append(l *engine.Log, b record.Batch, epoch int32) error {
	for {
		_, err := l.Append(b, epoch, s.now)
		if !errors.Is(err, engine.ErrWait) {
			return err
		}
		s.work()
	}
}

// synthProducer is one of several producers whose batches are mixed in a log. The producer with ID
// -1 has no sequence numbers.
type synthProducer struct {
	id        int64
	sequence  int32
	txn, open bool
}

// batch returns the next batch of a producer, or the end of its transaction. Batches have any
// codec, keys, headers, and timestamps that go up and down.
func (s *synth) batch(p *synthProducer) record.Batch {
	if p.open && s.r.IntN(4) == 0 {
		return p.end(s.r.IntN(2) == 0, s.now)
	}
	o := record.BuildOptions{Codec: record.Codec(s.r.IntN(5)), Idempotent: p.id >= 0, ProducerID: p.id, BaseSequence: p.sequence, Transactional: p.txn}
	if o.Codec != record.None && s.r.IntN(2) == 0 {
		o.Codec = record.None
	}
	p.open = p.txn
	s.w.Reset(o)
	for range 1 + s.r.IntN(12) {
		s.now += int64(s.r.IntN(1000))
		value := make([]byte, 50+s.r.IntN(400))
		for i := range value {
			value[i] = "abcdefghijklmnop"[s.r.IntN(16)]
		}
		if s.r.IntN(10) == 0 {
			value = nil
		}
		s.w.Add(s.now-int64(s.r.IntN(3000)), fmt.Appendf(nil, "key-%03d", s.r.IntN(200)), value, record.Header{Key: "n", Value: []byte{byte(s.r.Uint32())}})
	}
	_, b, err := s.w.Build(nil)
	if err != nil {
		panic(err) // a few KiB of letters are never too large
	}
	p.sequence = record.AddSequence(b.LastSequence(), 1)
	return b
}

func (p *synthProducer) end(commit bool, now int64) record.Batch {
	p.open = false
	_, b := record.AppendControl(nil, record.Marker{Commit: commit, ProducerID: p.id, Timestamp: now})
	return b
}
