package txn

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/trace"
	"github.com/millrace/millrace/wire"
)

// A trace is a script of a coordinator with what it prints: records with a +, markers with a >, and
// answers with the number of their request. PID and EPOCH are numbers. vN is the version of the
// request. Lines that begin with # are comments. The lines of one block run one after the other:
//
//	options version=1 maxtimeout= maxrecord= maxbytes= ids=N              a new shard; N producer ids
//	init ID pid= epoch= timeout= v5 2pc keep
//	add ID PID EPOCH v3 TOPIC-0 ... | offsets ID PID EPOCH v3 | verify ID PID EPOCH v5 TOPIC-0 ...
//	end ID PID EPOCH commit|abort v5
//	written ID [TOPIC-0 ...] [CODE]       result for the markers of an id; no topic: all
//	describe ID | list states= pids= duration= pattern= | show
//	advance 3000                           and Advance whenever it is due
//	wait ID 20                             for the end of a decided transaction, at most 20 ms
//	timeouts | expire | finalize 1
//	record KEY VALUE                       replays made-up bytes, in quotes
//	put ID STATE PID EPOCH version= started= TOPIC-0 ...     replays a record
//	reload drop=1                          all records but the last one into a new shard, and Loaded
func TestTraces(t *testing.T) {
	trace.Run(t, func(t *testing.T) trace.Block {
		tr := &tracer{t: t}
		tr.fresh(&words{})
		return func(lines []string) string {
			tr.out.Reset()
			for _, line := range lines {
				tr.requests++
				tr.line(parseWords(line))
				tr.flush()
			}
			return tr.out.String()
		}
	})
}

type tracer struct {
	t        *testing.T
	options  Options
	version  int16 // finalized transaction.version
	shard    *Shard
	now      int64
	requests int
	ids      int64 // given producer ids
	maxIDs   int64
	log      []Record
	markers  map[string][]*Marker // markers by transactional id, all since the last reload
	out      strings.Builder
}

// words are the words of a line: k=v, vN, and others.
type words struct {
	args    []string
	fields  map[string]string
	version int16 // -1: none
}

func parseWords(line string) *words {
	w := &words{fields: map[string]string{}, version: -1}
	for _, word := range strings.Fields(line) {
		if k, v, ok := strings.Cut(word, "="); ok {
			w.fields[k] = v
		} else if len(word) == 2 && word[0] == 'v' && '0' <= word[1] && word[1] <= '9' {
			w.version = int16(word[1] - '0')
		} else if word == `""` {
			w.args = append(w.args, "")
		} else {
			w.args = append(w.args, word)
		}
	}
	return w
}

func (w *words) arg(i int) string {
	if i < len(w.args) {
		return w.args[i]
	}
	return ""
}

func (w *words) list(name string) []string {
	if w.fields[name] == "" {
		return nil
	}
	return strings.Split(w.fields[name], ",")
}

func (w *words) versionOr(otherwise int16) int16 {
	if w.version == -1 {
		return otherwise
	}
	return w.version
}

func (tr *tracer) number(w *words, name string, otherwise int64) int64 {
	if v, ok := w.fields[name]; ok {
		return tr.parse(v)
	}
	return otherwise
}

func (tr *tracer) parse(s string) int64 {
	tr.t.Helper()
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		tr.t.Fatal(err)
	}
	return n
}

func (tr *tracer) topics(args []string) (topics []TopicPartitions) {
	for _, a := range args {
		name, p := tr.partition(a)
		topics = append(topics, TopicPartitions{name, []int32{p}})
	}
	return topics
}

func (tr *tracer) partition(s string) (string, int32) {
	i := strings.LastIndexByte(s, '-')
	return s[:i], int32(tr.parse(s[i+1:]))
}

func (tr *tracer) fresh(w *words) {
	tr.now = 100000
	tr.ids = 0
	tr.requests = 0
	tr.log = nil
	tr.markers = map[string][]*Marker{}
	tr.version, tr.maxIDs = int16(tr.number(w, "version", 2)), tr.number(w, "ids", 1<<40)
	tr.options = Options{MaxTimeoutMs: int32(tr.number(w, "maxtimeout", 0)), MaxRecordBytes: int(tr.number(w, "maxrecord", 0)),
		Version: func() int16 { return tr.version },
		NewProducerID: func() (int64, bool) {
			if tr.ids == tr.maxIDs {
				return 0, false
			}
			tr.ids++
			return tr.ids - 1, true
		}}
	if v, ok := w.fields["maxbytes"]; ok {
		tr.options.Memory = &Memory{Max: int(tr.parse(v))}
	}
	tr.shard = New(tr.options)
	tr.shard.Loaded(tr.now)
}

// flush prints the records and markers of the last call.
func (tr *tracer) flush() {
	for _, r := range tr.shard.TakeRecords() {
		fmt.Fprintf(&tr.out, "+ %s\n", r)
		tr.log = append(tr.log, r)
	}
	for _, m := range tr.shard.TakeMarkers() {
		fmt.Fprintf(&tr.out, "> %s\n", markerText(m))
		tr.markers[m.TransactionalID] = append(tr.markers[m.TransactionalID], m)
	}
}

func markerText(m *Marker) string {
	what := "abort"
	if m.Commit {
		what = "commit"
	}
	text := fmt.Sprintf("%s: %s %d/%d v%d", m.TransactionalID, what, m.ProducerID, m.ProducerEpoch, m.Version)
	for _, p := range m.Partitions {
		text += fmt.Sprintf(" %s-%d", p.Topic, p.Partition)
	}
	return text
}

func codeText(c wire.Code) string {
	if c == wire.None {
		return "ok"
	}
	return c.String()
}

func (tr *tracer) answer(what string, a ProducerResponse) {
	fmt.Fprintf(&tr.out, "#%d %s: %s", tr.requests, what, codeText(a.Code))
	if a.ProducerID != -1 || a.ProducerEpoch != -1 {
		fmt.Fprintf(&tr.out, " %d/%d", a.ProducerID, a.ProducerEpoch)
	}
	tr.out.WriteByte('\n')
}

func (tr *tracer) line(w *words) {
	s := tr.shard
	out := &tr.out
	n := tr.requests
	id := w.arg(1)
	switch w.arg(0) {
	case "options":
		tr.fresh(w)
	case "finalize":
		tr.version = int16(tr.parse(w.arg(1)))
	case "init":
		tr.answer("init", s.InitProducerID(tr.now, &InitRequest{Version: w.versionOr(5), TransactionalID: id, TimeoutMs: int32(tr.number(w, "timeout", 60000)),
			ProducerID: tr.number(w, "pid", -1), ProducerEpoch: int16(tr.number(w, "epoch", -1)),
			TwoPhaseCommit: slices.Contains(w.args, "2pc"), KeepPrepared: slices.Contains(w.args, "keep")}))
	case "add", "offsets", "verify":
		r := &PartitionsRequest{Version: w.versionOr(3), TransactionalID: id, ProducerID: tr.parse(w.arg(2)), ProducerEpoch: int16(tr.parse(w.arg(3)))}
		r.Topics = tr.topics(w.args[4:])
		switch w.arg(0) {
		case "add":
			fmt.Fprintf(out, "#%d add: %s\n", n, codeText(s.AddPartitions(tr.now, r)))
		case "offsets":
			r.Topics = []TopicPartitions{{"__consumer_offsets", []int32{0}}}
			fmt.Fprintf(out, "#%d offsets: %s\n", n, codeText(s.AddPartitions(tr.now, r)))
		case "verify":
			fmt.Fprintf(out, "#%d verify:", n)
			for i, code := range s.Verify(r) {
				fmt.Fprintf(out, " %s=%s", w.args[4+i], codeText(code))
			}
			out.WriteByte('\n')
		}
	case "end":
		tr.answer("end", s.End(tr.now, &EndRequest{Version: w.versionOr(5), TransactionalID: id, ProducerID: tr.parse(w.arg(2)),
			ProducerEpoch: int16(tr.parse(w.arg(3))), Commit: w.arg(4) == "commit"}))
	case "written":
		tr.written(w)
	case "describe":
		d := s.Describe(id)
		if d.Code != wire.None {
			fmt.Fprintf(out, "#%d describe: %s\n", n, codeText(d.Code))
			return
		}
		fmt.Fprintf(out, "#%d describe: %s %d/%d timeout=%d started=%d", n, d.State, d.ProducerID, d.ProducerEpoch, d.TimeoutMs, d.StartedAt)
		for _, t := range d.Topics {
			fmt.Fprintf(out, " %s%v", t.Topic, t.Partitions)
		}
		out.WriteByte('\n')
	case "list":
		var ids []int64
		for _, p := range w.list("pids") {
			ids = append(ids, tr.parse(p))
		}
		f, unknown, code := NewFilter(w.list("states"), ids, tr.number(w, "duration", -1), w.fields["pattern"])
		fmt.Fprintf(out, "#%d list: %s", n, codeText(code))
		if len(unknown) > 0 {
			fmt.Fprintf(out, " unknown=%v", unknown)
		}
		if code == wire.None {
			for _, l := range s.List(tr.now, f) {
				fmt.Fprintf(out, " %s/%d/%s", l.TransactionalID, l.ProducerID, l.State)
			}
		}
		out.WriteByte('\n')
	case "advance":
		end := tr.now + tr.parse(w.arg(1))
		for at := s.Deadline(); at != -1 && at <= end; at = s.Deadline() {
			tr.now = max(tr.now, at)
			fmt.Fprintf(out, "%d\n", tr.now)
			s.Advance(tr.now)
			tr.flush()
		}
		tr.now = end
	case "wait":
		s.WhenComplete(tr.now, id, tr.now+tr.parse(w.arg(2)), func(now int64) { fmt.Fprintf(out, "#%d continues at %d\n", n, now) })
	case "timeouts":
		s.AbortTimedOut(tr.now)
	case "expire":
		s.Expire(tr.now)
	case "record": // a missing value is a tombstone
		var r [2][]byte
		for i, a := range w.args[1:] {
			text, err := strconv.Unquote(a)
			if a != "" && err != nil {
				tr.t.Fatal(err)
			}
			r[i] = []byte(text)
		}
		fmt.Fprintf(out, "#%d %v\n", n, s.Replay(r[0], r[1]))
	case "put":
		v := value{state: State(slices.Index(stateNames[:], w.arg(2))), producerID: tr.parse(w.arg(3)), producerEpoch: int16(tr.parse(w.arg(4))),
			previousID: -1, nextID: -1, timeoutMs: 60000, updatedAt: tr.now, startedAt: tr.number(w, "started", -1), version: int16(tr.number(w, "version", 2))}
		v.partitions = v.partitions.with(tr.topics(w.args[5:]))
		r := Record{appendKey(nil, id), appendValue(nil, &v, maxValueVersion)}
		if err := s.Replay(r.Key, r.Value); err != nil {
			tr.t.Fatal(err)
		}
		tr.log = append(tr.log, r)
	case "reload":
		tr.log = tr.log[:len(tr.log)-int(tr.number(w, "drop", 0))]
		tr.shard.Release()
		tr.shard, tr.markers = New(tr.options), map[string][]*Marker{}
		for _, r := range tr.log {
			if err := tr.shard.Replay(r.Key, r.Value); err != nil {
				tr.t.Fatalf("%s: %v", r, err)
			}
		}
		fmt.Fprintf(out, "%d records\n", len(tr.log))
		tr.shard.Loaded(tr.now)
	case "show":
		fmt.Fprintf(out, "%s", s)
	default:
		tr.t.Fatalf("no command %q", w.arg(0))
	}
}

func (tr *tracer) written(w *words) {
	code := wire.None
	partitions := map[Partition]bool{}
	for _, a := range w.args[2:] {
		if strings.ToUpper(a) == a {
			for code = wire.Code(-1); codeText(code) != a; code++ {
				if code > 200 {
					tr.t.Fatalf("no code %s", a)
				}
			}
			continue
		}
		topic, p := tr.partition(a)
		partitions[Partition{topic, p}] = true
	}
	for _, m := range tr.markers[w.arg(1)] {
		for i, p := range m.Partitions {
			if len(partitions) == 0 || partitions[p] {
				tr.shard.MarkerWritten(tr.now, m, i, code)
			}
		}
	}
}
