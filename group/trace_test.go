package group

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/testing/trace"
	"github.com/millrace/millrace/wire"
)

// A trace is a script of a coordinator with what it prints: records with a +, answers with the
// number of their request. Time stands still but for advance, which calls Advance whenever it is
// due. The lines of one block run one after the other:
//
//	options maxsize=2 maxmetadata= maxrecord= maxgroup= maxbytes= maxoffsets= delay= minsession= retention=   a new shard
//	join GROUP [MEMBER] client=c instance= session=10000 rebalance=30000 type=consumer range:topic+topic roundrobin=bytes old skip
//	                                       old: before KIP-394; skip: KIP-814
//	sync GROUP MEMBER GENERATION instance= type= protocol= MEMBER:ASSIGNMENT ...
//	heartbeat GROUP MEMBER GENERATION instance=
//	leave GROUP MEMBER MEMBER/INSTANCE /INSTANCE
//	commit GROUP MEMBER GENERATION instance= retention= id= v9 TOPIC-0:OFFSET:EPOCH:METADATA ...      member - is none
//	txn-commit PRODUCER/EPOCH GROUP MEMBER GENERATION ...     as commit, in a transaction; v6 as v9
//	end PRODUCER commit | abort            the marker of its transaction
//	fetch GROUP [id=] member= epoch= stable all | TOPIC-0 ...
//	describe GROUP | delete GROUP | delete-offsets GROUP TOPIC-0 ... | remove TOPIC id=
//	list states=a,b types=a,b
//	advance 3000 | expire
//	record KIND KEY VALUE                  replays made-up bytes, in quotes
//	reload maxsize=                        all records so far into a new shard, and Loaded
//	show
//	options events                         prints events in place of records; each line may have client= and reason=
//
// consumer_trace_test.go has the commands of consumer groups, and linked_offsets_test.go those of
// cluster links.
func TestTraces(t *testing.T) {
	trace.Run(t, func(t *testing.T) trace.Block {
		tr := &tracer{t: t}
		tr.fresh(nil)
		return func(lines []string) string {
			tr.out.Reset()
			for _, line := range lines {
				w := parseWords(line)
				tr.sender = Sender{Reason: w.fields["reason"]}
				if id, ok := w.fields["client"]; ok {
					tr.sender.Client = &events.Client{ClientID: id, Host: "h"}
				}
				tr.line(w)
				tr.flush()
			}
			return tr.out.String()
		}
	})
}

func memory(bytes int64) *Memory {
	if bytes == 0 {
		return nil
	}
	return &Memory{Max: int(bytes)}
}

type tracer struct {
	t        *testing.T
	options  Options
	shard    *Shard
	now      int64
	requests int
	ids      int
	log      []Record
	out      strings.Builder
	cluster  *testCluster
	sender   Sender
}

// words are the words of a line: k=v, and others.
type words struct {
	args   []string
	fields map[string]string
}

func parseWords(line string) words {
	w := words{fields: map[string]string{}}
	for _, word := range strings.Fields(line) {
		k, v, ok := strings.Cut(word, "=")
		if ok && !strings.ContainsAny(k, ":\"") && k != "roundrobin" {
			w.fields[k] = v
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

func (w *words) has(name string) bool {
	for _, a := range w.args {
		if a == name {
			return true
		}
	}
	return false
}

func (w *words) null(name string) wire.NullString {
	v, ok := w.fields[name]
	return wire.NullString{Value: v, Valid: ok}
}

func (tr *tracer) number(w *words, name string, otherwise int64) int64 {
	v, ok := w.fields[name]
	if !ok {
		return otherwise
	}
	return tr.parse(v)
}

func (tr *tracer) parse(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		tr.t.Fatal(err)
	}
	return n
}

func (tr *tracer) fresh(w *words) {
	if w == nil {
		w = &words{}
	}
	tr.now = 100000
	tr.ids = 0
	tr.requests = 0
	tr.log = nil
	tr.options = Options{
		MaxSize: int(tr.number(w, "maxsize", 0)), MaxMetadataBytes: int(tr.number(w, "maxmetadata", 0)),
		MaxRecordBytes: int(tr.number(w, "maxrecord", 0)), MaxGroupBytes: int(tr.number(w, "maxgroup", 0)), Members: memory(tr.number(w, "maxbytes", 0)), Offsets: memory(tr.number(w, "maxoffsets", 0)),
		InitialRebalanceDelayMs: tr.number(w, "delay", 0), MinSessionMs: tr.number(w, "minsession", 0), OffsetsRetentionMs: tr.number(w, "retention", 0),
		NewID: func() string { tr.ids++; return strconv.Itoa(tr.ids) },
	}
	if slices.Contains(w.args, "events") {
		tr.options.Sender = func() Sender { return tr.sender }
		tr.options.OnEvent = func(e Event) {
			fmt.Fprintf(&tr.out, "! %s, %s, %s: %s %v\n", e.Kind, e.Object, e.Name(), e.Text(), e.Mentions)
		}
	}
	tr.consumerOptions(w)
	tr.shard = New(tr.options)
	tr.shard.Loaded(tr.now)
}

// end ends a transaction. In the log a marker is a record without a key.
func (tr *tracer) end(marker Record) {
	tr.log = append(tr.log, marker)
	tr.shard.EndTransaction(marker.Producer.ID, string(marker.Value) == "commit")
}

// replay applies a record of the log to a new shard, as the coordinator does.
func replay(s *Shard, r Record) error {
	switch {
	case r.Producer == nil:
		return s.Replay(r.Key, r.Value)
	case r.Key == nil:
		s.EndTransaction(r.Producer.ID, string(r.Value) == "commit")
		return nil
	}
	return s.ReplayTransactional(r.Producer.ID, r.Key, r.Value)
}

// flush prints the records of the last call.
func (tr *tracer) flush() {
	for _, r := range tr.shard.TakeRecords() {
		if tr.options.OnEvent == nil {
			fmt.Fprintf(&tr.out, "+ %s\n", briefly(r))
		}
		tr.log = append(tr.log, r)
	}
}

// subscription is a consumer's metadata.
func subscription(topics ...string) []byte {
	b := binary.BigEndian.AppendUint32([]byte{0, 0}, uint32(len(topics)))
	for _, topic := range topics {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(topic))), topic...)
	}
	return append(b, 0xff, 0xff, 0xff, 0xff)
}

func (tr *tracer) line(w words) {
	tr.requests++
	s := tr.shard
	out := &tr.out
	n := tr.requests
	switch group := w.arg(1); w.arg(0) {
	case "options":
		tr.fresh(&w)
	case "join":
		tr.join(w)
	case "sync":
		r := &SyncRequest{Group: group, Member: w.arg(2), Generation: int32(tr.parse(w.arg(3))), Instance: w.null("instance"),
			ProtocolType: w.null("type"), ProtocolName: w.null("protocol")}
		for _, a := range w.args[4:] {
			m, data, _ := strings.Cut(a, ":")
			r.Assignments = append(r.Assignments, Assignment{m, tr.assignment(data)})
		}
		s.Sync(tr.now, r, func(a *SyncResponse) {
			tr.flush()
			fmt.Fprintf(&tr.out, "#%d sync %s: %s", n, r.Member, codeText(a.Code))
			if a.Code == wire.None {
				fmt.Fprintf(&tr.out, " type=%s protocol=%s assignment=%s", nullText(a.ProtocolType), nullText(a.ProtocolName), assignmentText(a.Assignment))
			}
			tr.out.WriteByte('\n')
		})
	case "heartbeat":
		code := s.Heartbeat(tr.now, &HeartbeatRequest{Group: group, Member: w.arg(2), Generation: int32(tr.parse(w.arg(3))), Instance: w.null("instance")})
		fmt.Fprintf(out, "#%d heartbeat: %s\n", n, codeText(code))
	case "leave":
		r := &LeaveRequest{Group: group}
		for _, a := range w.args[2:] {
			m, instance, ok := strings.Cut(a, "/")
			r.Members = append(r.Members, LeavingMember{m, wire.NullString{Value: instance, Valid: ok}})
		}
		a := s.Leave(tr.now, r)
		fmt.Fprintf(out, "#%d leave: %s", n, codeText(a.Code))
		for _, m := range a.Members {
			fmt.Fprintf(out, " %s/%s=%s", m.Member, nullText(m.Instance), codeText(m.Code))
		}
		out.WriteByte('\n')
	case "commit":
		tr.commit(w, nil)
	case "txn-commit":
		id, epoch, _ := strings.Cut(w.arg(1), "/")
		w.args = w.args[1:]
		tr.commit(w, &Producer{ID: tr.parse(id), Epoch: int16(tr.parse(epoch))})
	case "end":
		tr.end(Record{Producer: &Producer{ID: tr.parse(w.arg(1))}, Value: []byte(w.arg(2))})
	case "fetch":
		tr.fetch(w)
	case "describe":
		d := s.Describe(group)
		fmt.Fprintf(out, "#%d %s: %s %s type=%q protocol=%q\n", n, d.Group, codeText(d.Code), d.State, d.ProtocolType, d.Protocol)
		for _, m := range d.Members {
			fmt.Fprintf(out, "  %s instance=%s client=%s@%s %s assignment=%q\n", m.Member, nullText(m.Instance), m.ClientID, m.ClientHost,
				subscriptionText(d.ProtocolType, m.Metadata), m.Assignment)
		}
	case "list":
		var states, types []string
		if v, ok := w.fields["states"]; ok {
			states = strings.Split(v, ",")
		}
		if v, ok := w.fields["types"]; ok {
			types = strings.Split(v, ",")
		}
		fmt.Fprintf(out, "#%d list:", n)
		for _, l := range s.List(NewFilter(states, types)) {
			fmt.Fprintf(out, " %s/%s/%s", l.Group, l.ProtocolType, l.State)
		}
		out.WriteByte('\n')
	case "delete":
		fmt.Fprintf(out, "#%d delete: %s\n", n, codeText(s.Delete(tr.now, group)))
	case "delete-offsets":
		r := &DeleteOffsetsRequest{Group: group}
		for _, a := range w.args[2:] {
			topic, p := topicPartition(tr, a)
			r.Topics = append(r.Topics, DeleteOffsetsTopic{topic, []int32{p}})
		}
		a := s.DeleteOffsets(tr.now, r)
		fmt.Fprintf(out, "#%d delete offsets: %s", n, codeText(a.Code))
		for _, code := range a.Topics {
			fmt.Fprintf(out, " %s", codeText(code))
		}
		out.WriteByte('\n')
	case "remove":
		s.TopicRemoved(tr.now, group, wire.UUID{byte(tr.number(&w, "id", 0))})
	case "advance":
		end := tr.now + tr.parse(w.arg(1))
		for at := s.Deadline(); at != -1 && at <= end; at = s.Deadline() {
			tr.now = max(tr.now, at)
			before := out.Len()
			fmt.Fprintf(out, "%d\n", tr.now)
			mark := out.Len()
			s.Advance(tr.now)
			tr.flush()
			if out.Len() == mark { // a session that has moved
				kept := out.String()[:before]
				out.Reset()
				out.WriteString(kept)
			}
		}
		tr.now = end
	case "expire":
		s.Expire(tr.now)
	case "record":
		key, err := strconv.Unquote(w.arg(1))
		if err != nil {
			tr.t.Fatal(err)
		}
		value, err := strconv.Unquote(w.arg(2))
		if err != nil {
			tr.t.Fatal(err)
		}
		fmt.Fprintf(out, "#%d %v\n", n, s.Replay([]byte(key), []byte(value)))
	case "reload":
		tr.options.MaxSize = int(tr.number(&w, "maxsize", int64(tr.options.MaxSize)))
		tr.shard.Release()
		tr.shard = New(tr.options)
		for _, r := range tr.log {
			if err := replay(tr.shard, r); err != nil {
				tr.t.Fatalf("%s: %v", r, err)
			}
		}
		tr.shard.Loaded(tr.now)
		fmt.Fprintf(out, "%d records\n", len(tr.log))
	case "show":
		fmt.Fprintf(out, "%s", s)
	case "copy", "linked", "returned", "own":
		tr.linkLine(w)
	default:
		tr.consumerLine(w)
	}
}

func (tr *tracer) join(w words) {
	r := &JoinRequest{Group: w.arg(1), Instance: w.null("instance"), ClientID: "c", ClientHost: "/127.0.0.1",
		SessionTimeoutMs: int32(tr.number(&w, "session", 10000)), RebalanceTimeoutMs: int32(tr.number(&w, "rebalance", 30000)),
		ProtocolType: "consumer", RequireKnownMemberID: !w.has("old"), CanSkipAssignment: w.has("skip")}
	if v, ok := w.fields["client"]; ok {
		r.ClientID = v
	}
	if v, ok := w.fields["type"]; ok {
		r.ProtocolType = v
	}
	for _, a := range w.args[min(2, len(w.args)):] {
		switch {
		case a == "old" || a == "skip":
		case strings.ContainsRune(a, ':'):
			name, topics, _ := strings.Cut(a, ":")
			r.Protocols = append(r.Protocols, Protocol{name, tr.withOwned(subscription(strings.Split(topics, "+")...), &w)})
		case strings.ContainsRune(a, '='):
			name, data, _ := strings.Cut(a, "=")
			r.Protocols = append(r.Protocols, Protocol{name, []byte(data)})
		default:
			r.Member = a
		}
	}
	n, answered := tr.requests, false
	tr.shard.Join(tr.now, r, func(a *JoinResponse) {
		if answered {
			tr.t.Errorf("join #%d is answered twice", n)
		}
		answered = true
		tr.flush()
		fmt.Fprintf(&tr.out, "#%d join: %s member=%s", n, codeText(a.Code), a.Member)
		if a.Code == wire.None {
			fmt.Fprintf(&tr.out, " generation=%d type=%s protocol=%s leader=%s", a.Generation, nullText(a.ProtocolType), nullText(a.ProtocolName), a.Leader)
		}
		if a.SkipAssignment {
			tr.out.WriteString(" skip")
		}
		for _, m := range a.Members {
			fmt.Fprintf(&tr.out, "\n  %s", m.Member)
			if m.Instance.Valid {
				fmt.Fprintf(&tr.out, " instance=%s", m.Instance)
			}
			fmt.Fprintf(&tr.out, " %s", subscriptionText(a.ProtocolType.Value, m.Metadata))
		}
		tr.out.WriteByte('\n')
	})
}

func topicPartition(tr *tracer, s string) (string, int32) {
	topic, p, _ := strings.Cut(s, "-")
	return topic, int32(tr.parse(p))
}

func (tr *tracer) commit(w words, of *Producer) {
	r := &CommitRequest{Group: w.arg(1), Member: strings.TrimPrefix(w.arg(2), "-"), Generation: int32(tr.parse(w.arg(3))),
		Instance: w.null("instance"), RetentionMs: tr.number(&w, "retention", -1), KnowsGroupIDs: w.has("v9") || w.has("v6"), Producer: of}
	if r.Group == "-" {
		r.Group = ""
	}
	for _, a := range w.args[4:] {
		if a == "v9" || a == "v6" {
			continue
		}
		parts := strings.SplitN(a+":::", ":", 4)
		topic, p := topicPartition(tr, parts[0])
		c := CommitPartition{Partition: p, Offset: tr.parse(parts[1]), LeaderEpoch: -1}
		if parts[2] != "" {
			c.LeaderEpoch = int32(tr.parse(parts[2]))
		}
		if metadata := strings.TrimRight(parts[3], ":"); metadata != "" {
			c.Metadata = wire.Str(metadata)
		}
		r.Topics = append(r.Topics, CommitTopic{Name: topic, ID: wire.UUID{byte(tr.number(&w, "id", 0))}, Partitions: []CommitPartition{c}})
	}
	code := tr.shard.Commit(tr.now, r)
	fmt.Fprintf(&tr.out, "#%d commit: %s", tr.requests, codeText(code))
	for _, t := range r.Topics {
		if c := t.Partitions[0].Code; c != code {
			fmt.Fprintf(&tr.out, " %s-%d=%s", t.Name, t.Partitions[0].Partition, codeText(c))
		}
	}
	tr.out.WriteByte('\n')
}

func (tr *tracer) fetch(w words) {
	r := &FetchRequest{Group: w.arg(1), All: w.has("all"), RequireStable: w.has("stable")}
	for _, a := range w.args[2:] {
		if a != "all" && a != "stable" {
			topic, p := topicPartition(tr, a)
			r.Topics = append(r.Topics, FetchTopic{topic, wire.UUID{byte(tr.number(&w, "id", 0))}, []int32{p}})
		}
	}
	r.Member, r.MemberEpoch = w.null("member"), int32(tr.number(&w, "epoch", -1))
	fmt.Fprintf(&tr.out, "#%d fetch:", tr.requests)
	got := tr.shard.FetchOffsets(tr.now, r)
	if got.Code != wire.None {
		fmt.Fprintf(&tr.out, " %s", codeText(got.Code))
	}
	for _, t := range got.Topics {
		for _, p := range t.Partitions {
			fmt.Fprintf(&tr.out, " %s-%d=%d:%d:%s", t.Name, p.Partition, p.Offset, p.LeaderEpoch, p.Metadata)
			if p.Code != wire.None {
				fmt.Fprintf(&tr.out, " %s", codeText(p.Code))
			}
		}
	}
	tr.out.WriteByte('\n')
}

func codeText(c wire.Code) string {
	if c == wire.None {
		return "ok"
	}
	return c.String()
}
