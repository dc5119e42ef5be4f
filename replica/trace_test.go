package replica

import (
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/testing/trace"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// A trace is a script of commands for the partitions of one broker, with the output of each.
// Nothing runs by itself: a job of the flusher waits until a command runs it, so that the trace
// decides which records are flushed. The lines of a block run in order:
//
//	create NAME durability=fsync min=1 isr=1      a topic of one partition, led by this broker (1)
//	set NAME durability=os min=2                  changes the settings of the topic
//	broker durability=os min=2                    changes the defaults for all topics
//	lead NAME leader=1 epoch=+1 isr=1,2           a new image changes the role
//	remove NAME
//	append NAME acks=all n=2                      a batch that waits gets a name: w1, w2, ...
//	append NAME pid=1 seq=0 guard=1               a batch of a transaction
//	verify NAME pid=1 seq=0                       begins the verification of such a batch
//	end NAME 1/0/commit 2/0/abort                 ends transactions: producer id, epoch, outcome
//	cancel w1
//	flush                                         runs the queued flushes once
//	during COMMAND                                runs it after the next sync, before the answers
//	later                                         runs the delayed flushes of `replicated` topics
//	pass 20                                       moves the clock by so many ms
//	park P NAME need=100 committed NAME...        a fetch P that waits for more bytes
//	read NAME offset=0 max=1000 one epoch=0 last=0 committed
//	list NAME ts=-1
//	epochend NAME 0
//	state NAME
//	delete NAME 5                                 deletes records below 5; -1: all visible ones
//	retain NAME
//	create NAME link=following                    a copy of a cluster link, in leader epoch 100
//	link NAME promoting                           changes its state
//	copy NAME at=5 epoch=3 pid=1 txn in=100       a batch of the source; commit makes it a marker
//	aborted NAME
//	reopen                                        a new table for the same logs, like a restart
func TestTraces(t *testing.T) {
	trace.Run(t, func(t *testing.T) trace.Block {
		tr := newTracer(t)
		return func(lines []string) string {
			tr.out.Reset()
			for _, line := range lines {
				tr.do(strings.Fields(line))
			}
			return tr.out.String()
		}
	})
}

type tracer struct {
	config  *config.Config
	t       *testing.T
	table   *Table
	image   *meta.Image
	index   int64
	flushes []func()
	laters  []func()
	during  [][]string
	syncs   uint64 // syncs that had ended at the last call of clock
	acks    map[string]*AckWaiter
	acksOf  map[string]*Partition
	out     strings.Builder
	now     int64
	nextID  byte
}

func newTracer(t *testing.T) *tracer {
	fs := vfs.NewMem()
	tr := &tracer{t: t, acks: map[string]*AckWaiter{}, acksOf: map[string]*Partition{}, now: 1_000_000}
	// The jobs of the engine run in order on one goroutine. A trace sees them as done at once.
	jobs := make(chan func(), 1000)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for job := range jobs {
			job()
		}
	}()
	dir, err := engine.OpenDir(engine.DirOptions{FS: fs, Path: "/d", Go: func(job func()) { jobs <- job }, NodeID: 1, Rand: func() uint64 { return 4 }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for len(tr.flushes) > 0 {
			tr.run(&tr.flushes)
		}
		for range 2 { // one job may start another, which runs behind it
			idle := make(chan struct{})
			jobs <- func() { close(idle) }
			<-idle
		}
		if err := dir.Close(false); err != nil {
			t.Error(err)
		}
		close(jobs)
		<-done
	})
	c, err := config.Load("", nil)
	if err != nil {
		t.Fatal(err)
	}
	tr.config = c
	tr.table = NewTable(Options{
		Dirs: engine.Dirs{dir}, NodeID: 1, Config: c.TopicConfig, Go: func(job func()) { jobs <- job }, Log: slog.New(slog.DiscardHandler),
		Flush: NewFlusher(FlusherOptions{
			Go:    func(job func()) { tr.flushes = append(tr.flushes, job) },
			Later: func(job func()) { tr.laters = append(tr.laters, job) },
			Clock: tr.clock,
		}),
	})
	tr.image = meta.Empty()
	tr.apply(append(meta.Bootstrap("trace"), meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 1}}, meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2}})...)
	return tr
}

func (tr *tracer) apply(rs ...meta.Record) {
	tr.t.Helper()
	im, err := tr.image.Apply(rs, tr.index)
	if err != nil {
		tr.t.Fatal(err)
	}
	tr.index += int64(len(rs))
	tr.table.Apply(tr.image, im)
	tr.image = im
}

// clock is the clock of the flusher, which asks for the time after each sync. A commit that the journal has
// refused asks, too.
func (tr *tracer) clock() int64 {
	if ended, _ := tr.table.o.Dirs[0].Syncs(); ended > tr.syncs {
		tr.syncs = ended
		due := tr.during
		tr.during = nil
		for _, words := range due {
			tr.do(words)
		}
	}
	return 0
}

func (tr *tracer) run(jobs *[]func()) {
	due := *jobs
	*jobs = nil
	for _, job := range due {
		job()
	}
}

func (tr *tracer) printf(format string, args ...any) { fmt.Fprintf(&tr.out, format+"\n", args...) }

// args splits words of the form key=value.
func args(words []string) map[string]string {
	m := map[string]string{}
	for _, w := range words {
		k, v, _ := strings.Cut(w, "=")
		m[k] = v
	}
	return m
}

func number(s string, otherwise int64) int64 {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n
	}
	return otherwise
}

func ids(s string) []int32 {
	var out []int32
	for w := range strings.SplitSeq(s, ",") {
		out = append(out, int32(number(w, 0)))
	}
	return out
}

func (tr *tracer) settings(id wire.UUID, name string, a map[string]string) (rs []meta.Record) {
	for key, setting := range map[string]string{"durability": "millrace.durability", "min": "min.insync.replicas", "policy": "cleanup.policy"} {
		if v, ok := a[key]; ok {
			rs = append(rs, meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: name}, Name: setting, Value: v})
		}
	}
	return rs
}

func (tr *tracer) do(words []string) {
	a := args(words[1:])
	partition := func() *Partition { return tr.table.Lookup(words[1], 0) }
	switch words[0] {
	case "create":
		tr.nextID++
		id := wire.UUID{tr.nextID}
		p := meta.Partition{Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: 1}
		if a["isr"] != "" {
			p.ISR = ids(a["isr"])
		}
		var linked []meta.Record
		if a["link"] != "" {
			p.LeaderEpoch = ownFrom
			linked = linkRecords(id, meta.CopyState(a["link"]))
		}
		rs := []meta.Record{meta.TopicRecord{Name: words[1], ID: id}, meta.PartitionRecord{TopicID: id, Partition: p}}
		tr.apply(slices.Concat(rs, tr.settings(id, words[1], a), linked)...)
	case "link":
		tr.apply(linkRecords(partition().Topic.ID, meta.CopyState(words[2]))...)
	case "copy":
		tr.copy(partition(), a)
	case "aborted":
		list, err := partition().Aborted(nil, 0, partition().HighWatermark())
		tr.printf("%+v %s", list, text(err))
	case "set":
		tr.apply(tr.settings(partition().Topic.ID, words[1], a)...)
	case "broker":
		set := map[string]string{}
		for _, r := range tr.settings(wire.UUID{}, "", a) {
			set[r.(meta.ConfigRecord).Name] = r.(meta.ConfigRecord).Value
		}
		tr.config.SetDynamic(set, nil)
		tr.table.Reconfigure(tr.image)
	case "lead":
		change := meta.PartitionChangeRecord{TopicID: partition().Topic.ID, Leader: meta.LeaderUnchanged}
		if a["leader"] != "" {
			change.Leader = int32(number(a["leader"], 0))
		}
		if a["isr"] != "" {
			change.ISR = ids(a["isr"])
		}
		tr.apply(change)
	case "remove":
		tr.apply(meta.RemoveTopicRecord{ID: partition().Topic.ID})
		tr.printf("in the table: %v", tr.table.Topic(words[1]) != nil)
	case "append":
		tr.append(partition(), a)
	case "verify":
		g, needed, err := partition().BeginVerification(number(a["pid"], 0), int16(number(a["pepoch"], 0)), int32(number(a["seq"], 0)), false, tr.now)
		for err == ErrWait {
			tr.wait(partition())
			g, needed, err = partition().BeginVerification(number(a["pid"], 0), int16(number(a["pepoch"], 0)), int32(number(a["seq"], 0)), false, tr.now)
		}
		tr.printf("guard %d needed %v %s", g, needed, text(err))
	case "end":
		tr.end(partition(), words[2:])
	case "cancel":
		tr.printf("%s: taken out %v", words[1], tr.acksOf[words[1]].Cancel(tr.acks[words[1]]))
	case "flush":
		tr.printf("%d flushes", len(tr.flushes))
		tr.run(&tr.flushes)
	case "later":
		tr.printf("%d put off", len(tr.laters))
		tr.run(&tr.laters)
	case "during":
		tr.during = append(tr.during, words[1:])
	case "pass":
		tr.now += number(words[1], 0)
	case "park":
		tr.park(words[1:])
	case "read":
		tr.read(partition(), a)
	case "list":
		at, err := partition().OffsetFor(number(a["ts"], 0), -1, false, true)
		tr.printf("offset %d timestamp %d epoch %d %s", at.Offset, at.Timestamp, at.LeaderEpoch, text(err))
	case "epochend":
		epoch, end, err := partition().EpochEnd(int32(number(words[2], 0)), -1)
		tr.printf("epoch %d end %d %s", epoch, end, text(err))
	case "state":
		p := partition()
		tr.printf("epoch %d leads %v; high watermark %d, flushed %d, end %d", p.LeaderEpoch(), p.leads(), p.HighWatermark(), p.Log().FlushedTo(), p.Log().LogEnd())
	case "delete":
		start, err := partition().DeleteRecords(number(words[2], 0))
		for err == ErrWait {
			tr.wait(partition())
			start, err = partition().DeleteRecords(number(words[2], 0))
		}
		tr.printf("log start %d %s", start, text(err))
	case "retain":
		deleted, err := partition().Retain(tr.now)
		tr.printf("%d segments deleted, %d bytes left %s", deleted, partition().Size(), text(err))
	case "reopen":
		tr.table = NewTable(tr.table.o)
		tr.table.Apply(nil, tr.image)
	default:
		tr.t.Fatalf("no command %q", words[0])
	}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	if code, ok := err.(wire.Code); ok {
		return code.String()
	}
	if e, ok := err.(*ReadOnlyError); ok {
		return text(e.Unwrap()) + ": " + e.Error()
	}
	return err.Error()
}

func (tr *tracer) append(p *Partition, a map[string]string) {
	count := number(a["n"], 1)
	var b record.Builder
	pid, transactional := a["pid"]
	b.Reset(record.BuildOptions{Idempotent: transactional, Transactional: transactional, ProducerID: number(pid, 0), ProducerEpoch: int16(number(a["pepoch"], 0)), BaseSequence: int32(number(a["seq"], 0))})
	for range count {
		b.Add(tr.now, nil, []byte("0123456789"))
	}
	_, batch, err := b.Build(nil)
	if err != nil {
		tr.t.Fatal(err)
	}
	name := fmt.Sprint("w", len(tr.acks)+1)
	w := &AckWaiter{Done: func(_ *AckWaiter, err error) { tr.printf("%s done %s", name, text(err)) }}
	for {
		got, pending, err := p.Append(batch, AppendOptions{All: a["acks"] == "all", Now: tr.now, Guard: engine.Guard(number(a["guard"], 0))}, w)
		if err == ErrWait {
			tr.wait(p)
			continue
		}
		if err != nil {
			tr.printf("refused: %s", text(err))
			return
		}
		if pending {
			tr.acks[name], tr.acksOf[name] = w, p
			tr.printf("[%d,%d] %s waits; high watermark %d", got.BaseOffset, got.LastOffset, name, p.HighWatermark())
		} else {
			tr.printf("[%d,%d]; high watermark %d", got.BaseOffset, got.LastOffset, p.HighWatermark())
		}
		return
	}
}

func (tr *tracer) end(p *Partition, list []string) {
	ms, errs := make([]engine.Marker, len(list)), make([]error, len(list))
	for i, text := range list {
		fields := strings.Split(text, "/")
		ms[i].ProducerID = number(fields[0], 0)
		ms[i].ProducerEpoch = int16(number(fields[1], 0))
		ms[i].Commit = fields[2] == "commit"
	}
	name := fmt.Sprint("w", len(tr.acks)+1)
	w := &AckWaiter{Done: func(_ *AckWaiter, err error) { tr.printf("%s done %s", name, text(err)) }}
	pending, err := p.AppendMarkers(ms, tr.now, errs, w)
	for err == ErrWait {
		tr.wait(p)
		pending, err = p.AppendMarkers(ms, tr.now, errs, w)
	}
	if pending {
		tr.acks[name], tr.acksOf[name] = w, p
	}
	tr.printf("end %d, %s waits %v %s", p.Log().LogEnd(), name, pending, text(err))
	for i, err := range errs {
		if err != nil {
			tr.printf("%s: %s", list[i], text(err))
		}
	}
}

func (tr *tracer) wait(p *Partition) {
	p.Log().Await(nil)
}

func (tr *tracer) park(words []string) {
	name := words[0]
	need, committed := int64(1), false
	parked := &Parked{Wake: func() { tr.printf("%s wakes", name) }}
	var topics []string
	for _, w := range words[1:] {
		if v, ok := strings.CutPrefix(w, "need="); ok {
			need = number(v, 1)
		} else if w == "committed" {
			committed = true
		} else {
			topics = append(topics, w)
		}
	}
	parked.Arm(need)
	for _, topic := range topics {
		p := tr.table.Lookup(topic, 0)
		var r ReadResult
		o := ReadOptions{Offset: max(p.HighWatermark(), 0), LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, Committed: committed}
		if err := p.Read(&o, &r); err != nil {
			tr.printf("%s: %s", topic, text(err))
			return
		}
		r.Slice.Release()
		if !p.Wait(&ReadWaiter{Parked: parked, Committed: committed}, &r) {
			tr.printf("%s has moved", topic)
		}
	}
}

func (tr *tracer) read(p *Partition, a map[string]string) {
	_, one := a["one"]
	_, committed := a["committed"]
	o := ReadOptions{
		Offset: number(a["offset"], 0), MaxBytes: int(number(a["max"], 1<<20)), MinOne: one, Block: true, Committed: committed,
		LeaderEpoch: int32(number(a["epoch"], -1)), LastFetchedEpoch: int32(number(a["last"], -1)),
	}
	var r ReadResult
	err := p.Read(&o, &r)
	if r.DivergingEpoch >= 0 {
		tr.printf("diverges: epoch %d ends at %d", r.DivergingEpoch, r.DivergingEnd)
	}
	tr.printf("%d bytes below %d; high watermark %d, log start %d %s", r.Slice.Length, r.Bound, r.HighWatermark, r.LogStart, text(err))
	r.Slice.Release()
}
