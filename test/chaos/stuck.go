package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/tools/sickdisk"
)

const (
	stuckFor = 8 * time.Second
	maxWait  = 2 * time.Second
)

// stuck is the command `chaos stuck`. It runs the order system and then the transactions, each with
// stuckDisks as the only fault.
func stuck(args []string) error {
	f := flag.NewFlagSet("chaos stuck", flag.ExitOnError)
	seed := f.Uint64("seed", uint64(time.Now().UnixNano()), "seed of the transactions")
	dir := f.String("dir", filepath.Join("dist", "chaos"), "directory for the files of a failed run")
	s := subjectFlags(f)
	_ = f.Parse(args)
	if err := sickdisk.Check(); err != nil {
		return err
	}
	orders := run("stuck", *seed, filepath.Join(*dir, "orders"), s, func(h *history, dir string, say func(string, ...any)) ([]string, error) {
		return runFaults(h, stuckDisks, dir, s, say)
	})
	ledgers := run("stuck", *seed, filepath.Join(*dir, "transactions"), s, func(h *history, dir string, say func(string, ...any)) ([]string, error) {
		return runLedger(&ledger{h: h, say: say, spared: true}, stuckDisks, *seed, 1, dir, s)
	})
	return errors.Join(orders, ledgers)
}

// stuckDisks stops the disk of each broker in turn, so each leader and each coordinator is hit once.
// A wait above maxWait is an anomaly.
func stuckDisks(n *nemesis, actors int) (anomalies []string, err error) {
	for i := range nodes {
		if err := n.c.restoreLeaders(); err != nil {
			return nil, err
		}
		since := time.Now()
		if err := waitFor(time.Minute, func() bool { return len(longestWaits(n.h.all(), since, time.Now())) >= actors }); err != nil {
			return nil, fmt.Errorf("not all %d clients make progress: %w", actors, err)
		}
		time.Sleep(2 * maxWait) // the groups settle, and the leaders learn the usual delays
		from := time.Now()
		if err := n.slowDisk(i, 0, stuckFor); err != nil {
			return nil, err
		}
		time.Sleep(maxWait) // the return of the disk must not delay the clients either
		waits := longestWaits(n.h.all(), from.Add(-time.Second), time.Now())
		if len(waits) < actors {
			anomalies = append(anomalies, fmt.Sprintf("slow: %d of %d clients made progress while the disk of node %d was stuck", len(waits), actors, i+1))
		}
		var all []string
		for _, who := range slices.Sorted(maps.Keys(waits)) {
			all = append(all, fmt.Sprint(who, " ", waits[who].Round(time.Millisecond)))
			if waits[who] > maxWait {
				anomalies = append(anomalies, fmt.Sprintf("slow: %s waited %s while the disk of node %d was stuck", who, waits[who], i+1))
			}
		}
		n.say("longest waits: %s", strings.Join(all, ", "))
	}
	return anomalies, nil
}

// restoreLeaders ends all demotions, and gives each partition its preferred leader if that is in sync.
func (c *cluster) restoreLeaders() error {
	if err := c.awaitInSync(topic, time.Minute); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
	return err
}

// longestWaits returns the longest time without an acknowledgement of each client that had one in a
// period. A producer waits for each partition, a group member for its commits, and a writer for the
// end of each transaction.
func longestWaits(events []event, from, to time.Time) map[string]time.Duration {
	type queue struct {
		who       string
		partition int32
	}
	last, longest := map[queue]int64{}, map[string]time.Duration{}
	note := func(q queue, at int64) {
		longest[q.who] = max(longest[q.who], time.Duration(at-max(last[q], from.UnixNano())))
		last[q] = at
	}
	for _, e := range events {
		switch {
		case e.At < from.UnixNano() || e.At > to.UnixNano():
		case e.Kind == acked && e.Offset >= 0:
			note(queue{e.Who, e.Partition}, e.At)
		case e.Kind == acked, e.Kind == committed, e.Kind == aborted:
			if _, isProducer := last[queue{e.Who, e.Partition}]; !isProducer {
				e.Partition = -1
			}
			note(queue{e.Who, e.Partition}, e.At)
		}
	}
	for q := range last {
		note(q, to.UnixNano())
	}
	return longest
}
