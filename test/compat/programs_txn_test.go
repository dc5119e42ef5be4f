//go:build compat

package compat

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

var txnKills = flag.Int("txn.kills", 1, "kills of each program in the middle of its transactions")

// transactors returns the programs that have a transactional producer, and Kafka's own client.
func transactors(t *testing.T) []program {
	all := slices.DeleteFunc(slices.Clone(programs), func(p program) bool { return slices.Contains([]string{"kcat", "kafka-go", "platformatic"}, p.name) })
	if *only == "" || strings.Contains(*only, "java") {
		all = append(all, program{name: "java", argv: compatJava(t, "Transactions"), codecs: codecs})
	}
	return all
}

// stepper is a program that runs the steps of transactions one by one.
type stepper struct {
	*process
	done int
}

func (p program) steps(t testing.TB, addr, id string, timeout time.Duration) *stepper {
	return &stepper{process: p.start(t, addr, "steps", "--id", id, "--timeout", fmt.Sprint(timeout.Milliseconds()))}
}

// try runs a step and returns how it failed, or "".
func (s *stepper) try(step string) string {
	s.t.Helper()
	if _, err := io.WriteString(s.stdin, step+"\n"); err != nil {
		s.fail("does not take the step %s: %v", step, err)
	}
	s.done++
	last := s.until("the end of "+step, func(es []event) bool { return len(es) >= s.done })[s.done-1]
	if last.name == "ok" {
		return ""
	}
	return strings.Join(last.fields, " ")
}

func (s *stepper) must(steps ...string) {
	s.t.Helper()
	for _, step := range steps {
		if why := s.try(step); why != "" {
			s.fail("cannot %s: %s", step, why)
		}
	}
}

// awaitTxn waits until the last transaction of an id is in the given state.
func awaitTxn(t *testing.T, addr, id, state string) {
	t.Helper()
	c := brokertest.Connect(t, seeds(addr))
	defer c.Close()
	wait.For(t, id+" in "+state, func() bool {
		all, err := kadm.NewClient(c).DescribeTransactions(t.Context(), id)
		return err == nil && all[id].State == state
	})
}

// TestProgramsTransact lets each client commit and abort, lose its transactional id to a second
// producer, take too long, and die in the middle. Each reads back what is committed, and what was
// written at all.
func TestProgramsTransact(t *testing.T) {
	addr := startTransactional(t).addr
	t.Run("all", func(t *testing.T) {
		for _, p := range transactors(t) {
			t.Run(p.name, func(t *testing.T) {
				t.Parallel()
				transact(t, addr, p)
			})
		}
	})
}

func transact(t *testing.T, addr string, p program) {
	topic := fresh(t, addr, p.name+"-steps", 2)
	send := func(partition int, value string) string { return fmt.Sprintf("send %s %d %s", topic, partition, value) }
	one := p.steps(t, addr, topic, time.Minute)
	one.must("init", "begin", send(0, "committed-0"), send(1, "committed-1"), "commit")
	one.must("begin", send(0, "aborted-0"), send(1, "aborted-1"), "abort")
	one.must("begin", send(0, "fenced"))

	two := p.steps(t, addr, topic, time.Minute)
	two.must("init")
	if one.try("commit") == "" {
		t.Error("a producer commits after another one has its transactional id")
	}
	two.must("begin", send(0, "second"), "commit")

	late := p.steps(t, addr, topic+"-late", time.Second)
	late.must("init", "begin", send(0, "late"))
	awaitTxn(t, addr, topic+"-late", "CompleteAbort")
	if late.try("commit") == "" {
		t.Error("a producer commits after its transaction was aborted, because it took too long")
	}

	dead := p.steps(t, addr, topic+"-dead", time.Minute)
	dead.must("init", "begin", send(0, "dead"))
	dead.kill()
	heir := p.steps(t, addr, topic+"-dead", time.Minute)
	heir.must("init", "begin", send(0, "heir"), "commit")

	want := map[string][]string{
		"committed":   {"committed-0", "second", "heir"},
		"uncommitted": {"committed-0", "aborted-0", "fenced", "second", "late", "dead", "heir"},
	}
	for isolation, values := range want {
		var got []string
		for _, e := range named(p.run(t, addr, "assign", "--topic", topic, "--group", topic+isolation, "--partition", "0", "--offset", "0", "--count", itoa(len(values)),
			"--isolation", isolation), "record") {
			got = append(got, e.fields[4])
		}
		for i, v := range values {
			values[i] = field([]byte(v))
		}
		if !slices.Equal(got, values) {
			t.Errorf("%s records: %q, want %q", isolation, got, values)
		}
	}
}

// TestTransactionsSurviveRestarts restarts the brokers while each client has an open transaction,
// which the client then commits, aborts, or loses to another producer.
func TestTransactionsSurviveRestarts(t *testing.T) {
	b := startTransactional(t)
	topic := fresh(t, b.addr, "restart", 1)
	all := map[string]*stepper{}
	for _, p := range transactors(t) {
		all[p.name] = p.steps(t, b.addr, "restart-"+p.name, time.Minute)
	}
	names := slices.Sorted(maps.Keys(all))
	for _, name := range names {
		all[name].must("init")
	}
	const late = "restart-late"
	slow := connect(t, b.addr, kgo.TransactionalID(late), kgo.TransactionTimeout(3*time.Second), kgo.DefaultProduceTopic(topic))
	if err := errors.Join(slow.BeginTransaction(), slow.ProduceSync(t.Context(), kgo.StringRecord("late")).FirstErr()); err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, end := range []string{"commit", "abort", "fence"} {
		send := func(name, when string) string { return fmt.Sprintf("send %s 0 %s-%s-%s", topic, name, end, when) }
		for _, name := range names {
			all[name].must("begin", send(name, "before"))
		}
		b.restart()
		for _, name := range names {
			switch end {
			case "fence":
				if _, _, err := connect(t, b.addr, kgo.TransactionalID("restart-"+name)).ProducerID(t.Context()); err != nil {
					t.Fatal(err)
				}
				if all[name].try("commit") == "" {
					t.Errorf("%s commits after another producer has its transactional id", name)
				}
			case "commit":
				want = append(want, name+"-commit-after", name+"-commit-before")
				fallthrough
			default:
				all[name].must(send(name, "after"), end)
			}
		}
	}
	awaitTxn(t, b.addr, late, "CompleteAbort")
	var got []string
	for _, r := range committedRecords(t, b.addr, topic) {
		got = append(got, string(r.Value))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("committed are %q, want %q", got, want)
	}
}

// committedRecords reads a topic to the ends that it has now. The test fails if a transaction stays
// open.
func committedRecords(t testing.TB, addr, topic string) (all []*kgo.Record) {
	t.Helper()
	// The markers tell a record that was committed twice from an aborted one that was delivered.
	var markers []string
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("markers of %s, as partition@offset=type (0 abort, 1 commit): %s", topic, strings.Join(markers, " "))
		}
	})
	c := brokertest.Connect(t, append(ownLogin(t), seeds(addr), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())...)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience())
	defer cancel()
	ends := endsOf(t, kadm.NewClient(c), topic)
	from, left := map[int32]kgo.Offset{}, map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			from[o.Partition], left[o.Partition] = kgo.NewOffset().At(0), o.Offset
		}
	})
	for c.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}); len(left) > 0; {
		fetches := c.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%s has open transactions: not read to the ends %v", topic, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				all = append(all, r)
			} else {
				markers = append(markers, fmt.Sprintf("%d@%d=%d", r.Partition, r.Offset, r.Key[len(r.Key)-1]))
			}
			if end, ok := left[r.Partition]; ok && r.Offset+1 >= end {
				delete(left, r.Partition)
			}
		})
	}
	return all
}

// TestExactlyOnce runs applications that must process each record once, although they are killed in
// the middle of their transactions and started again.
func TestExactlyOnce(t *testing.T) {
	b := startTransactional(t)
	addr := b.addr
	t.Run("all", func(t *testing.T) {
		from := fresh(t, addr, "pipes", 3)
		source := programs[slices.IndexFunc(programs, func(p program) bool { return p.idempotent && !p.text })]
		source.codecs = []string{"lz4"}
		sent := fillTopic(t, addr, source, from, 1, max(*records/10, 1000)).sent
		b.disturb()
		for _, p := range transactors(t) {
			t.Run(p.name, func(t *testing.T) {
				t.Parallel()
				pipe(t, addr, p, source, from, sent)
			})
		}
		if *only != "" {
			return
		}
		for name, protocol := range map[string]string{"streams": "classic", "streams-group": "streams"} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				sum(t, addr, protocol)
			})
		}
		t.Run("connect", func(t *testing.T) {
			t.Parallel()
			feed(t, addr)
		})
	})
}

// pipe lets a client copy a topic in transactions, which contain the offsets of its group. It aborts
// some of them. A reader of committed records must find each record once and in order.
func pipe(t *testing.T, addr string, p, source program, from string, sent lines) {
	to := fresh(t, addr, p.name+"-pipe", 3)
	start := func() *process {
		return p.start(t, addr, "pipe", "--topic", from, "--to", to, "--group", to, "--id", to, "--every", "50", "--abort", "4")
	}
	// Some clients give up when brokers stop. The program is then started again.
	gaveUp := func(life *process) bool { return *txnFaults > 0 && life.over() }
	for range *txnKills {
		life := start()
		life.until("its fifth transaction", func(es []event) bool { return len(named(es, "piped")) >= 5 || gaveUp(life) })
		life.kill()
	}
	last := start()
	awaitCommitted(t, addr, to, from, func() {
		if gaveUp(last) {
			t.Logf("%s ended: %v\n%s", last.what, last.err, tail(last.stderr.String(), 3))
			last = start()
		}
	})
	last.kill()
	var read []event
	for _, r := range committedRecords(t, addr, to) {
		var headers []string
		for _, h := range r.Headers {
			headers = append(headers, h.Key+"="+field(h.Value))
		}
		read = append(read, event{"record", []string{fmt.Sprint(r.Partition), fmt.Sprint(r.Offset), fmt.Sprint(r.Timestamp.UnixMilli()), field(r.Key), field(r.Value),
			strings.Join(headers, ",")}})
	}
	if err := sent.check(source, p, read); err != nil {
		t.Error(err)
	}
}

// endsOf returns the ends of a topic, also if a broker stops at this moment.
func endsOf(t testing.TB, admin *kadm.Client, topic string) (ends kadm.ListedOffsets) {
	t.Helper()
	wait.For(t, "the ends of "+topic, func() bool {
		var err error
		ends, err = admin.ListEndOffsets(t.Context(), topic)
		return err == nil && ends.Error() == nil
	})
	return ends
}

// awaitCommitted waits until a group has committed the ends of a topic without transactions. It calls
// meanwhile from time to time.
func awaitCommitted(t *testing.T, addr, group, topic string, meanwhile func()) {
	t.Helper()
	c := brokertest.Connect(t, seeds(addr))
	defer c.Close()
	admin := kadm.NewClient(c)
	ends := endsOf(t, admin, topic)
	wait.For(t, group+" at the ends of "+topic, func() bool {
		meanwhile()
		committed, err := admin.FetchOffsets(t.Context(), group)
		behind := false
		ends.Each(func(e kadm.ListedOffset) {
			o, ok := committed.Lookup(topic, e.Partition)
			behind = behind || !ok || o.At < e.Offset
		})
		return err == nil && !behind
	})
}

// sum runs a Kafka Streams application with exactly_once_v2, which adds up amounts by account. The
// sums must be exact.
func sum(t *testing.T, addr, protocol string) {
	amounts, sums := fresh(t, addr, "amounts-"+protocol, 2), fresh(t, addr, "sums-"+protocol, 2)
	dir := t.TempDir()
	start := func() *process {
		return program{name: "streams", argv: compatJava(t, "Sums")}.start(t, addr, "sum", "--topic", amounts, "--to", sums, "--state", dir, "--protocol", protocol)
	}
	const accounts = 20
	want := map[string]int64{}
	c := connect(t, addr, kgo.DefaultProduceTopic(amounts))
	pay := func(n int) {
		var all []*kgo.Record
		for i := range n {
			account, amount := fmt.Sprintf("account-%d", i*7%accounts), int64(i%97+1)
			want[account] += amount
			all = append(all, kgo.KeySliceRecord([]byte(account), binary.BigEndian.AppendUint64(nil, uint64(amount))))
		}
		brokertest.Produce(t, c, all...)
	}
	totals := func() map[string]int64 {
		got := map[string]int64{}
		for _, r := range committedRecords(t, addr, sums) {
			sum := int64(binary.BigEndian.Uint64(r.Value))
			if sum <= got[string(r.Key)] {
				t.Fatalf("the sum of %s goes from %d to %d", r.Key, got[string(r.Key)], sum)
			}
			got[string(r.Key)] = sum
		}
		return got
	}
	for range *txnKills {
		app := start()
		pay(2000)
		app.until("running", func(es []event) bool { return len(named(es, "running")) > 0 })
		pay(2000)
		app.until("some sums", func(es []event) bool { return len(named(es, "summed")) > 0 })
		app.kill()
	}
	last := start()
	pay(2000)
	total := func(of map[string]int64) (sum int64) {
		for _, n := range of {
			sum += n
		}
		return sum
	}
	wait.For(t, "all sums", func() bool { return total(totals()) >= total(want) })
	last.stop()
	if got := totals(); !maps.Equal(got, want) {
		t.Errorf("the sums are %v, want %v", got, want)
	}
}

// feed runs a source in Kafka Connect with exactly-once support. Each of its records must be in the
// topic once.
func feed(t *testing.T, addr string) {
	const count = 3000
	topic := fresh(t, addr, "fed", 2)
	var worker *process
	start := func() *process {
		worker = program{name: "connect", argv: compatJava(t, "Source")}.start(t, addr, "feed", "--topic", topic, "--count", itoa(count))
		return worker
	}
	defer func() {
		if t.Failed() {
			var open bytes.Buffer
			err := try(t, time.Minute, nil, &open, &open, millrace, "txn", "list", "-b", addr)
			t.Logf("the last worker has ended: %v\n%s\ntransactions (%v):\n%s", worker.over(), tail(worker.stderr.String(), 60), err, &open)
		}
	}()
	come := func(n int) {
		t.Helper()
		wait.For(t, itoa(n)+" records", func() bool { return len(committedRecords(t, addr, topic)) >= n })
	}
	for i := range *txnKills {
		worker := start()
		come(min(count/3, (i+1)*200))
		worker.kill()
	}
	last := start()
	come(count)
	last.kill()
	seen := map[string]bool{}
	for _, r := range committedRecords(t, addr, topic) {
		if seen[string(r.Value)] {
			t.Fatalf("record %s is there twice", r.Value)
		}
		seen[string(r.Value)] = true
	}
	if len(seen) != count {
		t.Errorf("%d records, want %d", len(seen), count)
	}
}
