package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// `chaos transactions -count N` runs N small transactions of many writers. Brokers, coordinators and
// clients are killed every few seconds. The writers and copiers are processes of this program, see
// bulk_client.go. A tally compares their reports with what readers of committed records get.

const (
	writerProcesses = 8 // every fourth one uses the transactions of Kafka before 4.0
	copierProcesses = 2
)

// transactionTimeout limits a transaction whose writer was killed and does not return.
const transactionTimeout = 8 * time.Second

// bulk is one run.
type bulk struct {
	c       *cluster
	h       *history
	say     func(string, ...any)
	tally   *tally
	writers int     // number of writers in each process
	program library // this program
	closing atomic.Bool
	ending  atomic.Bool
	clients atomic.Int64 // number of kills
	fault   atomic.Pointer[event]
}

// lifetime returns the time after which a process is killed. The first ones differ more, so that
// kills begin at once. Some client is killed every few seconds.
func lifetime(first bool, chance *rand.Rand) time.Duration {
	if first {
		return time.Duration(chance.IntN(40_000)) * time.Millisecond
	}
	return time.Duration(20_000+chance.IntN(40_000)) * time.Millisecond
}

// write runs the writers of a process, which is killed and started again. The
// writers of every fifth process get new transactional ids, so that the open transactions of their
// predecessors have to time out.
func (b *bulk) write(process int, chance *rand.Rand) error {
	ids := 0
	for life := 1; !b.closing.Load(); life++ {
		if chance.IntN(5) == 0 {
			ids++
		}
		w, err := b.program.start("bulk-writers", "-bootstrap", strings.Join(b.c.at.Clients, ","),
			"-first", fmt.Sprint(process*b.writers), "-writers", fmt.Sprint(b.writers),
			"-life", fmt.Sprint(life), "-ids", fmt.Sprint(ids), fmt.Sprintf("-older=%t", process%4 == 3), "-seed", fmt.Sprint(chance.Uint64()))
		if err != nil {
			return err
		}
		if err := b.run(w, lifetime(life == 1, chance), &b.closing); err != nil {
			return err
		}
	}
	return nil
}

// copy runs a copier, which is killed and started again. The first one keeps its place in the group.
func (b *bulk) copy(process int, chance *rand.Rand) error {
	for first := true; !b.ending.Load(); first = false {
		args := []string{"bulk-copier", "-bootstrap", strings.Join(b.c.at.Clients, ","), "-id", fmt.Sprint("bulk-copier-", process)}
		if process == 0 {
			args = append(args, "-instance", "first")
		}
		w, err := b.program.start(args...)
		if err != nil {
			return err
		}
		if err := b.run(w, lifetime(first, chance), &b.ending); err != nil {
			return err
		}
	}
	return nil
}

// run reads the reports of a process, and kills it after some time. When stop is set, it lets the
// process end.
func (b *bulk) run(w *worker, life time.Duration, stop *atomic.Bool) error {
	die, tick := time.NewTimer(life), time.NewTicker(50*time.Millisecond)
	defer die.Stop()
	defer tick.Stop()
	stopped := false
	for {
		select {
		case line, ok := <-w.lines:
			if !ok {
				if err := w.cmd.Wait(); err != nil && w.stderr.Len() > 0 {
					b.h.add(event{Kind: problem, Who: w.cmd.Args[1], Note: w.stderr.String()})
				}
				return nil
			}
			b.report(line)
		case <-die.C:
			_ = w.cmd.Process.Kill()
			if stopped {
				w.kill()
				return fmt.Errorf("the client %q does not end", w.cmd.Args[1:])
			}
			b.clients.Add(1)
		case <-tick.C:
			if !stopped && stop.Load() {
				stopped = true
				_ = w.stdin.Close()
				die.Reset(time.Minute)
			}
		}
	}
}

// report handles a line of a client: the result of a transaction, or "# " with an error that the
// client has survived.
func (b *bulk) report(line string) {
	if note, ok := strings.CutPrefix(line, "# "); ok {
		b.h.add(event{Kind: problem, Note: note})
		return
	}
	r, err := readReport(line)
	if err != nil {
		b.h.add(event{Kind: problem, Note: err.Error()})
		return
	}
	now := time.Now()
	if gap := b.tally.tell(r, now); gap > time.Second {
		note := "before the first kill of a broker"
		if f := b.fault.Load(); f != nil {
			note = fmt.Sprintf("from %s after: %s", (now.Sub(time.Unix(0, f.At)) - gap).Round(time.Millisecond), f.Note)
		}
		b.say("no transaction was committed for %s, %s", gap.Round(time.Millisecond), note)
	}
}

// victim chooses a node that has a role.
func (b *bulk) victim(chance *rand.Rand) (node int, why string) {
	lot := chance.IntN(nodes)
	role, why := topic, "a leader"
	switch chance.IntN(4) {
	case 0:
		if i, err := b.c.controller(); err == nil {
			return i, "the controller"
		}
	case 1:
		role, why = "__transaction_state", "a coordinator of transactions"
	case 2:
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if at := b.c.admin.FindGroupCoordinators(ctx, copies)[copies]; at.Err == nil && at.NodeID >= 1 {
			return int(at.NodeID) - 1, "the coordinator of the copiers"
		}
	}
	all, err := b.c.partitions(role)
	if err != nil {
		return lot, "chosen at random"
	}
	if at := all[chance.IntN(len(all))]; at.Leader >= 1 {
		return int(at.Leader) - 1, why
	}
	return lot, "chosen at random"
}

// killBrokers kills brokers until all transactions are done, or until the end. After each kill, every
// writer must finish a transaction.
func (b *bulk) killBrokers(chance *rand.Rand, total int64, end time.Time) (kills int, err error) {
	n := &nemesis{c: b.c, h: b.h, rand: chance, say: func(format string, args ...any) {
		b.fault.Store(&event{At: time.Now().UnixNano(), Note: fmt.Sprintf(format, args...)})
	}}
	shownAt, before := time.Now(), int64(0)
	for b.tally.finished() < total && time.Now().Before(end) {
		i, why := b.victim(chance)
		if err := n.kill(n.between(50*time.Millisecond, 2*time.Second), why, i); err != nil {
			return kills, err
		}
		kills++
		now := time.Now()
		if late := waitFor(time.Minute, func() bool { return len(b.tally.idleSince(now)) == 0 }); late != nil {
			return kills, fmt.Errorf("after the kill of node %d, %s: the writers %v finish no transaction: %w", i+1, why, b.tally.idleSince(now), late)
		}
		for _, t := range []string{topic, copies, "__transaction_state", "__consumer_offsets"} {
			if err := b.c.awaitInSync(t, time.Minute); err != nil {
				return kills, err
			}
		}
		if found := b.tally.anomalies(); len(found) > 0 {
			return kills, errors.New(strings.Join(found, "\n"))
		}
		if since := time.Since(shownAt); since > 30*time.Second {
			done := b.tally.finished()
			b.say("%d transactions, %.0f/s; %d kills of brokers and %d of clients", done, float64(done-before)/since.Seconds(), kills, b.clients.Load())
			shownAt, before = time.Now(), done
		}
		for pause := time.Now().Add(n.between(time.Second, 8*time.Second)); time.Now().Before(pause) && time.Now().Before(end) && b.tally.finished() < total; {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return kills, nil
}

func runBulk(
	h *history, total int64, seed uint64, each int, limit time.Duration, dir string, s *subject, say func(string, ...any),
) (anomalies []string, err error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c, err := newCluster(dir, s, false, "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000")
	if c != nil {
		defer c.close()
	}
	if err == nil {
		err = errors.Join(c.create(topic, partitions), c.create(copies, partitions))
	}
	if err != nil {
		return nil, err
	}
	b := &bulk{c: c, h: h, say: say, tally: newTally(writerProcesses * each), writers: each, program: library{name: "this program", argv: []string{program}}}
	original, err := readCommitted(c, topic, func(p int32, value []byte) { b.tally.read(false, p, value) })
	if err != nil {
		return nil, err
	}
	defer original.close()
	copied, err := readCommitted(c, copies, func(p int32, value []byte) { b.tally.read(true, p, value) })
	if err != nil {
		return nil, err
	}
	defer copied.close()

	began := time.Now()
	var writers, copiers sync.WaitGroup
	var failed [writerProcesses + copierProcesses]error
	for i := range writerProcesses {
		writers.Go(func() { failed[i] = b.write(i, rand.New(rand.NewPCG(seed, uint64(i+1)))) })
	}
	for i := range copierProcesses {
		copiers.Go(func() { failed[writerProcesses+i] = b.copy(i, rand.New(rand.NewPCG(seed, uint64(100+i)))) })
	}
	defer copiers.Wait()
	defer writers.Wait()
	defer b.ending.Store(true)
	defer b.closing.Store(true)
	if late := waitFor(time.Minute, func() bool { return len(b.tally.idleSince(began)) == 0 }); late != nil {
		return nil, fmt.Errorf("the writers %v finish no transaction: %w", b.tally.idleSince(began), late)
	}
	kills, err := b.killBrokers(rand.New(rand.NewPCG(seed, 0)), total, began.Add(limit))
	if err != nil {
		return nil, err
	}
	took := time.Since(began)
	b.closing.Store(true)
	writers.Wait()

	// All transactions end: those of killed writers by their time-out.
	if err := noneOpen(c); err != nil {
		anomalies = append(anomalies, "hanging: "+err.Error())
	}
	if err := original.reachEnd(2 * time.Minute); err != nil {
		anomalies = append(anomalies, "hanging: "+err.Error())
	}
	behind := waitFor(2*time.Minute, func() bool { return copied.total() >= original.total() })
	b.ending.Store(true)
	copiers.Wait()
	if behind != nil {
		anomalies = append(anomalies, fmt.Sprintf("behind: the copiers have copied %d of %d records", copied.total(), original.total()))
	}
	if err := errors.Join(noneOpen(c), copied.reachEnd(2*time.Minute)); err != nil { // with the last transactions of the copiers
		anomalies = append(anomalies, "hanging: "+err.Error())
	}
	if out, err := exec.Command(s.binary, "txn", "list", "--bootstrap-server", c.at.Clients[0],
		"--state", "ongoing,preparecommit,prepareabort,hanging", "-o", "name").CombinedOutput(); !s.kafka && (err != nil || len(out) > 0) {
		anomalies = append(anomalies, fmt.Sprintf("hanging: millrace txn list: %v\n%s", err, out))
	}
	// What the readers have got during the faults is still there.
	again, err := readCommitted(c, topic, nil)
	if err == nil {
		defer again.close()
		err = again.reachEnd(5 * time.Minute)
	}
	if err != nil {
		return anomalies, err
	}
	anomalies = append(anomalies, original.differences(again, "changed: a later reader of")...)
	anomalies = append(anomalies, original.differences(copied, "copied: the copy of")...)
	anomalies = append(anomalies, b.tally.check()...)
	for i := range c.nodes {
		if err := c.stop(i); err != nil {
			anomalies = append(anomalies, err.Error())
		}
	}
	for _, r := range []*committedReader{original, copied} {
		for p := range int32(partitions) {
			if err := sameBelow(c.replicaDirs(r.topic, p), r.at(p).next); err != nil {
				anomalies = append(anomalies, "diverged: "+err.Error())
			}
		}
	}
	say("%s in %s, %.0f/s, with %d kills of brokers and %d of clients",
		b.tally, took.Round(time.Second), float64(b.tally.finished())/took.Seconds(), kills, b.clients.Load())
	say("%d committed records, %d copied; three logs for each of %d partitions compared; %d anomalies",
		original.total(), copied.total(), 2*partitions, len(anomalies))
	return anomalies, errors.Join(failed[:]...)
}
