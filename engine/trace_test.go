package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/testing/trace"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// A trace is a script of commands, each followed by its output. The scripts are in testdata.
func TestTraces(t *testing.T) {
	trace.Run(t, func(t *testing.T) trace.Block {
		tr := &tracer{world: memWorld(t), topic: "t"}
		tr.log = slog.New(&traceLog{tr: tr})
		return func(lines []string) string {
			tr.out.Reset()
			for _, line := range lines {
				tr.command(line)
			}
			return tr.out.String()
		}
	})
}

type tracer struct {
	*world
	topic string
	l     *Log
	c     Config
	out   strings.Builder
}

// traceLog prints log messages of level Warn and above.
type traceLog struct {
	tr    *tracer
	attrs []slog.Attr
}

func (h *traceLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }
func (h *traceLog) WithAttrs(a []slog.Attr) slog.Handler {
	return &traceLog{h.tr, append(slices.Clip(h.attrs), a...)}
}
func (h *traceLog) WithGroup(string) slog.Handler { return h }
func (h *traceLog) Handle(_ context.Context, r slog.Record) error {
	fmt.Fprintf(&h.tr.out, "  %s: %s", r.Level, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		if a.Key != "topic" && a.Key != "partition" {
			if err, ok := a.Value.Any().(error); ok {
				a.Value = slog.StringValue(shortError(err))
			}
			fmt.Fprintf(&h.tr.out, " %s=%v", a.Key, a.Value)
		}
		return true
	})
	h.tr.out.WriteString("\n")
	return nil
}

// shortError shortens errors of other packages, whose texts may change.
func shortError(err error) string {
	var corrupt *segment.CorruptError
	if errors.As(err, &corrupt) {
		return fmt.Sprintf("corrupt %s at %d", filepath.Base(corrupt.Path), corrupt.Position)
	}
	return err.Error()
}

type arguments map[string]string

func (a arguments) int(name string, otherwise int64) int64 {
	text, ok := a[name]
	if !ok {
		return otherwise
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func (tr *tracer) printf(format string, a ...any) { fmt.Fprintf(&tr.out, format+"\n", a...) }

func (tr *tracer) command(line string) {
	fields := strings.Fields(line)
	args := arguments{}
	for _, f := range fields[1:] {
		key, value, _ := strings.Cut(f, "=")
		args[key] = value
	}
	switch fields[0] {
	case "open": // boot=NAME segment=BYTES retention=MS size=BYTES durable
		tr.boot = cmpOr(args["boot"], tr.boot)
		d, err := OpenDir(tr.options())
		if err != nil {
			tr.printf("error: %v", err)
			return
		}
		tr.d = d
		tr.c = Config{SegmentBytes: int32(args.int("segment", int64(tr.c.SegmentBytes))), IndexInterval: 1, RetentionMs: args.int("retention", tr.c.RetentionMs),
			RetentionBytes: args.int("size", tr.c.RetentionBytes), SegmentMs: args.int("roll", tr.c.SegmentMs)}
		if _, ok := args["durable"]; ok {
			tr.c.Durable = true
		}
		tr.l = d.Log(tr.topic, testID, 0, tr.c)
		tr.printf("previous stop: %v", d.how)
		tr.report(tr.ready(tr.l))
	case "close":
		tr.close()
	case "kill":
		tr.kill()
	case "power": // keep=PERCENT of the unsynced data, seed=N
		tr.jobs = nil
		clone := tr.mem().CrashClone(rand.New(rand.NewPCG(uint64(args.int("seed", 1)), 0)), int(args.int("keep", 0)))
		_ = tr.d.Close(false)
		tr.jobs = nil
		tr.fs = clone
	case "append": // n= size= ts= epoch= pid= pepoch= seq= txn, for a checked transaction: guard=, offsets
		o := record.BuildOptions{}
		if pid := args.int("pid", -1); pid >= 0 {
			o = record.BuildOptions{Idempotent: true, ProducerID: pid, ProducerEpoch: int16(args.int("pepoch", 0)), BaseSequence: int32(args.int("seq", 0))}
			_, o.Transactional = args["txn"]
		}
		var c Checks
		if _, c.Verify = args["guard"]; c.Verify {
			c.Guard = Guard(args.int("guard", 0))
		}
		_, c.Coordinator = args["offsets"]
		var a Appended
		b := build(o, int(args.int("n", 1)), int(args.int("size", 10)), args.int("ts", tr.now))
		err := tr.eventually(func() (err error) {
			a, err = tr.l.AppendChecked(b, int32(args.int("epoch", 0)), tr.now, c)
			return err
		})
		if err != nil {
			tr.printf("%s", shortError(err))
			return
		}
		note := ""
		if a.Duplicate {
			note = fmt.Sprintf(" duplicate, timestamp %d", a.LogAppendTime)
		}
		tr.printf("%d-%d%s", a.BaseOffset, a.LastOffset, note)
	case "marker": // pid= pepoch= commit|abort
		_, commit := args["commit"]
		a, err := tr.append(tr.l, marker(args.int("pid", 0), int16(args.int("pepoch", 0)), commit, tr.now), int32(args.int("epoch", 0)))
		if err != nil {
			tr.printf("%s", shortError(err))
			return
		}
		tr.printf("%d", a.BaseOffset)
	case "verify": // pid= pepoch= seq= epoch= bump
		_, bump := args["bump"]
		var g Guard
		var needed bool
		err := tr.eventually(func() (err error) {
			g, needed, err = tr.l.BeginVerification(args.int("pid", 0), int16(args.int("pepoch", 0)), int32(args.int("seq", 0)), bump, int32(args.int("epoch", 0)), tr.now)
			return err
		})
		switch {
		case err != nil:
			tr.printf("%s", shortError(err))
		case !needed:
			tr.printf("not needed")
		default:
			tr.printf("guard %d", g)
		}
	case "markers": // PID/EPOCH/commit|abort/COORDINATOREPOCH/VERSION ... : with one write
		tr.markers(fields[1:])
	case "flush":
		to, err := tr.l.Flush()
		if err != nil {
			tr.printf("error: %v", err)
			return
		}
		tr.printf("flushed to %d", to)
	case "topic": // name= : the following commands use its log
		tr.topic = args["name"]
		tr.l = tr.d.Log(tr.topic, testID, 0, tr.c)
		tr.report(tr.ready(tr.l))
	case "commit": // the logs of topics=a,b with one flush
		tr.commitTopics(strings.Split(args["topics"], ","))
	case "journal":
		tr.journal()
	case "roll":
		tr.report(tr.l.Roll())
	case "tick": // ms=
		tr.now += args.int("ms", 1000)
		tr.report(tr.d.Tick(tr.now))
		tr.pump()
	case "idle":
		tr.l.Idle(tr.now, 0)
		tr.pump()
	case "retain": // hw=
		n, err := tr.l.Retain(tr.now, args.int("hw", tr.l.LogEnd()))
		tr.report(err)
		tr.printf("deleted %d", n)
		tr.pump()
	case "delete-before":
		tr.report(tr.l.DeleteBefore(args.int("offset", 0)))
	case "truncate":
		tr.report(tr.l.TruncateTo(args.int("offset", 0)))
	case "remove":
		tr.report(tr.l.Remove())
		tr.l = tr.d.Log(tr.topic, testID, 0, tr.c)
	case "hw":
		tr.l.NoteHighWatermark(args.int("offset", 0))
	case "lso":
		tr.printf("last stable %d", tr.l.LastStable(args.int("hw", tr.l.LogEnd())))
	case "aborted":
		var list []AbortedTxn
		err := tr.eventually(func() (err error) {
			list, err = tr.l.Aborted(nil, args.int("from", 0), args.int("to", tr.l.LogEnd()))
			return err
		})
		tr.report(err)
		tr.printf("aborted %+v", list)
	case "end-of-epoch":
		err := tr.eventually(func() error {
			epoch, end, err := tr.l.EpochEnd(int32(args.int("epoch", 0)))
			if err == nil {
				tr.printf("epoch %d ends at %d", epoch, end)
			}
			return err
		})
		tr.report(err)
	case "log":
		tr.printf("%s", cmpOr(tr.dump(tr.l), "empty"))
	case "state":
		tr.state()
	case "files":
		tr.files(args["dir"])
	case "cut": // file= by= : a file loses bytes at its end
		tr.change(args["file"], func(b []byte) []byte { return b[:len(b)-int(args.int("by", 1))] })
	case "flip": // file= at= : a byte of a file changes in place
		f, err := tr.fs.OpenFile(join(tr.path, args["file"]), os.O_RDWR, 0)
		if err != nil {
			tr.printf("error: %v", err)
			return
		}
		var b [1]byte
		_, err = f.ReadAt(b[:], args.int("at", 0))
		tr.report(err)
		b[0] ^= 0x40
		_, err = f.WriteAt(b[:], args.int("at", 0))
		tr.report(err)
		tr.report(f.Close())
	case "rm":
		if err := tr.fs.Remove(join(tr.path, args["file"])); err != nil {
			tr.printf("error: %v", err)
		}
	default:
		tr.t.Fatalf("unknown command %q", line)
	}
}

func cmpOr(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

func (tr *tracer) report(err error) {
	if err != nil {
		tr.printf("error: %s", shortError(err))
	}
}

func (tr *tracer) change(file string, f func([]byte) []byte) {
	path := join(tr.path, file)
	b, err := readFile(tr.fs, path)
	if err == nil {
		b = f(bytes.Clone(b))
		err = writeFile(tr.fs, path, b)
	}
	if err != nil {
		tr.printf("error: %v", err)
	}
}

// commitTopics commits several logs together, and prints how the records of each became durable.
func (tr *tracer) commitTopics(names []string) {
	logs, done := make([]*Log, len(names)), make([]bool, len(names))
	for i, name := range names {
		logs[i] = tr.d.Log(name, testID, 0, tr.c)
	}
	tr.report(tr.d.Commit(logs, done))
	for i, l := range logs {
		how := "in the journal"
		if !done[i] {
			_, err := l.Sync()
			tr.report(err)
			how = "in its files"
		}
		tr.printf("%s: durable up to %d, %s", l.files.topic, l.FlushedTo(), how)
	}
}

// journal prints the groups on the disk.
func (tr *tracer) journal() {
	entries, err := tr.fs.ReadDir(tr.path)
	tr.report(err)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), journal.Prefix) {
			continue
		}
		x, err := journal.Dir{FS: tr.fs, Path: tr.path, ID: tr.d.ID()}.ReadFile(e.Name())
		tr.report(err)
		tr.printf("%s: groups %x to %x, settled below %x", e.Name(), x.First, x.Last, x.Settled)
		for _, e := range x.Entries {
			if e.Kind == journal.Void {
				tr.printf("  %x %s: void", e.Sequence, e.Topic)
			} else {
				tr.printf("  %x %s: %d to %d of segment %d, synced to %d, %d bytes", e.Sequence, e.Topic, e.From, e.To, e.Base, e.Synced, e.Size)
			}
		}
	}
	b, err := readFile(tr.fs, join(tr.path, metaName))
	tr.report(err)
	m, err := parseMetaProperties(b)
	tr.report(err)
	tr.printf("version %d", m.version)
}

// markers ends several transactions together.
func (tr *tracer) markers(list []string) {
	ms, errs := make([]Marker, len(list)), make([]error, len(list))
	for i, text := range list {
		m := &ms[i]
		var outcome string
		if _, err := fmt.Sscanf(strings.ReplaceAll(text, "/", " "), "%d %d %s %d %d", &m.ProducerID, &m.ProducerEpoch, &outcome, &m.CoordinatorEpoch, &m.Version); err != nil {
			tr.t.Fatalf("%q: %v", text, err)
		}
		m.Commit = outcome == "commit"
	}
	var a Appended
	var bytes int
	err := tr.eventually(func() (err error) {
		a, bytes, err = tr.l.AppendMarkers(ms, 0, tr.now, errs)
		return err
	})
	tr.report(err)
	if bytes > 0 {
		tr.printf("%d-%d", a.BaseOffset, a.LastOffset)
	}
	for i, err := range errs {
		if err != nil {
			tr.printf("%s: %s", list[i], shortError(err))
		}
	}
}

// state prints the state of the log.
func (tr *tracer) state() {
	l := tr.l
	l.mu.Lock()
	defer l.mu.Unlock()
	tr.printf("%v [%d, %d) flushed to %d, high watermark %d", l.mu.phase, l.LogStart(), l.LogEnd(), l.FlushedTo(), l.HighWatermark())
	o := l.mu.o
	if o == nil {
		return
	}
	for i, s := range o.list.segments {
		tr.printf("  segment %d-%d, %d bytes, %d aborted", s.Base(), s.NextOffset(), s.Size(), countAborted(o.list.txns[i]))
	}
	tr.printf("  epochs %v", &o.epochs)
	for _, p := range o.producers.Sorted() {
		tr.printf("  %s", printProducer(&p))
	}
	if u := l.offsets.unstable.Load(); u != math.MaxInt64 {
		tr.printf("  unstable from %d", u)
	}
}

func countAborted(t txnIndex) int {
	if t.Txn == nil {
		return 0
	}
	return len(t.All())
}

func printProducer(p *logstate.Producer) string {
	var sb strings.Builder
	fmt.Fprintf(&sb, "producer %d epoch %d:", p.ID, p.Epoch)
	for _, b := range p.Window() {
		fmt.Fprintf(&sb, " %d-%d@%d", b.FirstSequence(), b.LastSequence, b.BaseOffset())
	}
	if p.TxnFirst >= 0 {
		fmt.Fprintf(&sb, ", transaction from %d", p.TxnFirst)
	}
	return sb.String()
}

// files prints the names and sizes of the files in a folder.
func (tr *tracer) files(dir string) {
	entries, err := tr.fs.ReadDir(join(tr.path, dir))
	if err != nil {
		tr.printf("error: %v", err)
		return
	}
	for _, e := range entries {
		if e.IsDir() {
			tr.printf("  %s/", e.Name())
			continue
		}
		info, err := e.Info()
		if err != nil {
			tr.printf("error: %v", err)
			continue
		}
		tr.printf("  %s %d", e.Name(), info.Size())
	}
}

var _ vfs.FS = (*vfs.Mem)(nil)
