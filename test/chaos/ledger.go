package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The test of transactions has two kinds of clients, written with three libraries. A writer sends
// each transaction to some partitions of the topic, and commits or aborts it. A copier copies the
// committed records to the same partitions of another topic, in transactions with the offsets of
// its group. Both kinds are killed at random moments and started again, while the nemesis works on
// the brokers. At the end, checkLedger compares what the writers know with what a reader of
// committed records gets.

// copies is the topic and the group of the copiers.
const copies = "copies"

// library is a client library with its program in test/compat/clients, which knows the commands
// steps and pipe.
type library struct {
	name string
	argv []string
}

// libraries builds or finds the programs. The ones that cannot run are reported.
func libraries(dir string, say func(string, ...any)) (all []library, err error) {
	clients := filepath.Join("test", "compat", "clients")
	franz, err := filepath.Abs(filepath.Join(dir, "franz-go"))
	if err != nil {
		return nil, err
	}
	build := exec.CommandContext(context.Background(), "go", "build", "-o", franz, "./franz-go")
	build.Dir, build.Env = filepath.Join(clients, "go"), append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-mod=readonly -trimpath")
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the client of franz-go: %w\n%s", err, out)
	}
	all = append(all, library{franzName, []string{franz}})
	if python := filepath.Join(cache(), "clients-python", "bin", "python3"); exists(python) {
		all = append(all, library{"librdkafka", []string{python, filepath.Join(clients, "python", "with_confluent_kafka.py")}})
	} else {
		say("SKIPPED: librdkafka, because %s is missing; install it with test/compat/setup.sh", python)
	}
	if complete := filepath.Join(cache(), "kafka-4.4.0", ".complete"); exists(complete) {
		classes := filepath.Join(dir, "classes")
		javac := exec.CommandContext(context.Background(), "javac", "-nowarn", "-d", classes,
			"-cp", kafkaJars(), filepath.Join(clients, "java", "Transactions.java"))
		if out, err := javac.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("javac: %w\n%s", err, out)
		}
		all = append(all,
			library{"java", []string{"java", "-Xmx200m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
				"-cp", classes + ":" + kafkaJars(), "compat.Transactions"}})
	} else {
		say("SKIPPED: the Java client, because %s is missing; install it with test/compat/setup.sh", complete)
	}
	return all, nil
}

// worker is a running program.
type worker struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	lines  chan string // closed at the end of the program
	stderr bytes.Buffer
}

func (l library) start(args ...string) (*worker, error) {
	argv := slices.Concat(l.argv, args)
	w := &worker{cmd: exec.CommandContext(context.Background(), argv[0], argv[1:]...), lines: make(chan string, 1024)}
	w.cmd.Stderr = &w.stderr
	w.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err := w.cmd.StdoutPipe()
	if err == nil {
		w.stdin, err = w.cmd.StdinPipe()
	}
	if err == nil {
		err = w.cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", l.name, err)
	}
	go func() {
		defer close(w.lines)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			w.lines <- lines.Text()
		}
	}()
	return w, nil
}

// kill ends the program like kill -9.
func (w *worker) kill() {
	_ = w.cmd.Process.Kill()
	for range w.lines {
	}
	_ = w.cmd.Wait()
}

// step runs a step of a writer. The time limit is above all time-outs of the clients.
func (w *worker) step(step string) error {
	if _, err := io.WriteString(w.stdin, step+"\n"); err != nil {
		return err
	}
	select {
	case line, ok := <-w.lines:
		switch {
		case !ok:
			return errors.New("the program has ended")
		case !strings.HasPrefix(line, "ok\t"):
			return errors.New(line)
		}
		return nil
	case <-time.After(2 * time.Minute):
		return fmt.Errorf("no end of the step %q", step)
	}
}

// result is what a writer knows about a transaction.
type result int

const (
	unknown   result = iota // a commit was sent, and the writer failed or was killed before the response
	didAbort                // no commit was sent
	didCommit               // the commit was acknowledged
)

// transaction is one transaction of a writer, with one record for each of its partitions.
type transaction struct {
	writer     string
	number     int
	partitions []int32
	result     result
}

// String returns the value of all records of the transaction.
func (t *transaction) String() string {
	return fmt.Sprintf("%s/%d/%d", t.writer, t.number, len(t.partitions))
}

// ledger runs the writers and copiers.
type ledger struct {
	h       *history
	c       *cluster
	say     func(string, ...any)
	spared  bool        // no client is killed
	closing atomic.Bool // the writers stop after their transaction
	ending  atomic.Bool // the copiers stop
	writers sync.WaitGroup
	copiers sync.WaitGroup

	mu   sync.Mutex // guards the fields below
	done []*transaction
	err  error // a client that cannot be used at all
}

func (l *ledger) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = errors.Join(l.err, err)
}

// write runs one writer, which gets a new process after each failure and each kill.
func (l *ledger) write(lib library, name string, chance *rand.Rand) {
	number := 0
	for !l.closing.Load() {
		w, err := lib.start("steps", "--bootstrap", strings.Join(l.c.at.Clients, ","), "--id", name, "--timeout", "15000")
		if err != nil {
			l.fail(err)
			return
		}
		if err := w.step("init"); err != nil {
			l.h.add(event{Kind: problem, Who: name, Note: err.Error()})
			w.kill()
			continue
		}
		life := 20 + chance.IntN(300) // transactions until the writer is killed
		for ok := true; ok && !l.closing.Load(); {
			t := &transaction{writer: name, number: number, result: didAbort}
			number++
			for p := range int32(partitions) {
				if chance.IntN(3) == 0 || p == int32(number%partitions) {
					t.partitions = append(t.partitions, p)
				}
			}
			life--
			ok = l.transact(w, t, chance.IntN(6) == 0, life == 0 && !l.spared, chance)
			l.mu.Lock()
			l.done = append(l.done, t)
			l.mu.Unlock()
		}
		w.kill()
	}
}

// transact runs a transaction, and reports whether the writer can go on. A writer that is to die is
// killed before one of its steps, or while it waits for the response to the last one.
func (l *ledger) transact(w *worker, t *transaction, abort, die bool, chance *rand.Rand) bool {
	steps := []string{"begin"}
	for _, p := range t.partitions {
		steps = append(steps, fmt.Sprintf("send %s %d %s", topic, p, t))
	}
	end, dies := len(steps), -1
	steps = append(steps, map[bool]string{true: "abort", false: "commit"}[abort])
	if die {
		dies = chance.IntN(len(steps))
	}
	for i, step := range steps {
		if i == end && !abort {
			t.result = unknown
		}
		if i == dies && i == end {
			_, _ = io.WriteString(w.stdin, step+"\n")
			time.Sleep(time.Duration(chance.IntN(3000)) * time.Microsecond)
		}
		if i == dies {
			return false
		}
		if err := w.step(step); err != nil {
			l.h.add(event{Kind: problem, Who: t.writer, Note: err.Error()})
			return false
		}
	}
	if abort {
		l.h.add(event{Kind: aborted, Who: t.writer, Order: order{t.writer, int64(t.number)}})
		return true
	}
	t.result = didCommit
	for _, p := range t.partitions {
		l.h.add(event{Kind: acked, Who: t.writer, Partition: p, Offset: -1, Order: order{t.writer, int64(t.number)}})
	}
	return true
}

// copy runs one copier. It is killed every few seconds.
func (l *ledger) copy(lib library, chance *rand.Rand) {
	for !l.ending.Load() {
		w, err := lib.start("pipe", "--bootstrap", strings.Join(l.c.at.Clients, ","), "--topic", topic,
			"--to", copies, "--group", copies, "--id", "copier-"+lib.name,
			"--every", "100", "--abort", "7")
		if err != nil {
			l.fail(err)
			return
		}
		die := time.After(10*time.Second + time.Duration(chance.IntN(20_000))*time.Millisecond)
		if l.spared || l.closing.Load() {
			die = nil
		}
		tick := time.NewTicker(100 * time.Millisecond)
		for alive := true; alive && !l.ending.Load(); {
			select {
			case _, alive = <-w.lines:
			case <-die:
				alive = false
			case <-tick.C:
			}
		}
		tick.Stop()
		w.kill()
		if said := strings.TrimSpace(w.stderr.String()); said != "" {
			l.h.add(event{Kind: problem, Who: "copier-" + lib.name, Note: said})
		}
	}
}

// transactions is the command `chaos transactions`.
func transactions(args []string) error {
	f := flag.NewFlagSet("chaos transactions", flag.ExitOnError)
	kills := f.Int("kills", 5, "number of kills of brokers; other faults happen between them, and the clients are killed, too")
	seed := f.Uint64("seed", uint64(time.Now().UnixNano()), "seed of the faults")
	each := f.Int("writers", 2, "writers with each client library, or with -count of each of eight processes")
	dir := f.String("dir", filepath.Join("dist", "chaos"), "directory for the files of a failed run")
	s := subjectFlags(f)
	total := f.Int64("count", 0, "run this many transactions of many writers instead, with kills until their end")
	limit := f.Duration("limit", time.Hour, "with -count: stop after this time")
	_ = f.Parse(args)
	if *total > 0 {
		return run(fmt.Sprint("-count ", *total), *seed, *dir, s, func(h *history, dir string, say func(string, ...any)) ([]string, error) {
			return runBulk(h, *total, *seed, *each, *limit, dir, s, say)
		})
	}
	return run(fmt.Sprint("-kills ", *kills), *seed, *dir, s, func(h *history, dir string, say func(string, ...any)) ([]string, error) {
		return runLedger(&ledger{h: h, say: say}, randomFaults(*kills, *seed), *seed, *each, dir, s)
	})
}

func runLedger(l *ledger, inject injector, seed uint64, each int, dir string, s *subject) (anomalies []string, err error) {
	h, say := l.h, l.say
	libs, err := libraries(dir, say)
	if err != nil {
		return nil, err
	}
	c, err := newCluster(dir, s, true, "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000")
	if c != nil {
		defer c.close()
	}
	if err == nil {
		err = errors.Join(c.create(topic, partitions), c.create(copies, partitions))
	}
	if err != nil {
		return nil, err
	}
	l.c = c
	for i, lib := range libs {
		for j := range each {
			l.writers.Go(func() { l.write(lib, fmt.Sprintf("%s-%d", lib.name, j), rand.New(rand.NewPCG(seed, uint64(i*1000+j)))) })
		}
		l.copiers.Go(func() { l.copy(lib, rand.New(rand.NewPCG(seed, uint64(i*1000+999)))) })
	}
	defer l.copiers.Wait()
	defer l.writers.Wait()
	defer l.ending.Store(true)
	defer l.closing.Store(true)
	if err := awaitProgress(h); err != nil {
		return nil, err
	}
	if anomalies, err = inject(&nemesis{c: c, h: h, say: say}, each*len(libs)); err != nil {
		return nil, err
	}
	say("stop the writers")
	l.closing.Store(true)
	l.writers.Wait()
	if err := errors.Join(c.awaitInSync(topic, time.Minute), c.awaitInSync(copies, time.Minute)); err != nil {
		return nil, err
	}
	written, err := committedLines(c, topic)
	if err != nil {
		return nil, err
	}
	var copied map[int32][]string
	late := waitFor(2*time.Minute, func() bool {
		copied, err = committedLines(c, copies)
		return err == nil && count(copied) >= count(written)
	})
	l.ending.Store(true)
	l.copiers.Wait()
	if late != nil {
		anomalies = append(anomalies, fmt.Sprintf("behind: the copiers have copied %d of %d records: %v", count(copied), count(written), err))
	}
	if copied, err = committedLines(c, copies); err != nil { // with the last transactions of the copiers
		return anomalies, err
	}
	if err := noneOpen(c); err != nil {
		anomalies = append(anomalies, "hanging: "+err.Error())
	}
	anomalies = append(anomalies, checkLedger(l.done, written, copied)...)
	results := map[result]int{}
	for _, t := range l.done {
		results[t.result]++
	}
	say("%d transactions of %d writers: %d committed, %d aborted, %d without a response; %d committed records, %d copied; %d anomalies",
		len(l.done), each*len(libs), results[didCommit], results[didAbort], results[unknown], count(written), count(copied), len(anomalies))
	return anomalies, l.err
}

func count(of map[int32][]string) (n int) {
	for _, all := range of {
		n += len(all)
	}
	return n
}

// committedLines reads a topic to its ends as a reader of committed records. It fails if a
// transaction stays open.
func committedLines(c *cluster, topic string) (map[int32][]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	ends, err := c.endOffsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	from, left := map[int32]kgo.Offset{}, map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			from[o.Partition], left[o.Partition] = kgo.NewOffset().At(0), o.Offset
		}
	})
	client, err := c.newClient(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	all := map[int32][]string{}
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%s has transactions that stay open: not read to the ends %v", topic, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				all[r.Partition] = append(all[r.Partition], string(r.Value))
			}
			if end, ok := left[r.Partition]; ok && r.Offset+1 >= end {
				delete(left, r.Partition)
			}
		})
	}
	return all, nil
}

// noneOpen waits until the coordinators have no open transaction.
func noneOpen(c *cluster) (err error) {
	var open []string
	if waitFor(time.Minute, func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		var all kadm.ListedTransactions
		if all, err = c.admin.ListTransactions(ctx, nil, nil); err != nil {
			return false
		}
		open = nil
		for _, t := range all.Sorted() {
			if t.State != "Empty" && t.State != "CompleteCommit" && t.State != "CompleteAbort" {
				open = append(open, t.TxnID+" "+t.State)
			}
		}
		return len(open) == 0
	}) != nil {
		return errors.Join(err, fmt.Errorf("open transactions at the end: %s", strings.Join(open, ", ")))
	}
	return nil
}
