package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// The failover command measures how long no broker acknowledges records for a partition with three
// replicas, min.insync.replicas=2 and acks=all. The time begins with the event. If the old leader
// still acknowledges afterwards, it begins with its last acknowledgement. It ends with the first
// acknowledgement by another node. probe.go contains the client.
//
//	kill      kill -9 of the leader, and every second time of the controller, which may be the same node
//	pause     SIGSTOP of the leader
//	move      election of another leader while the old one runs
//	shutdown  SIGTERM of the leader
//
// With -commits the partition belongs to __consumer_offsets, and the probe commits offsets of a
// group.

// ways lists the events in the order of the table.
var ways = []string{"kill", "kill, quorum", "pause", "move", "shutdown"}

func failover(args []string) error {
	f := flag.NewFlagSet("chaos failover", flag.ExitOnError)
	n := f.Int("n", 50, "number of events of each kind")
	only := f.String("events", "kill pause move shutdown", "kinds of events")
	s := subjectFlags(f)
	samples := f.String("samples", "", "file to which each time is appended; the table contains all times in it")
	commits := f.Bool("commits", false, "measure the commits of a group instead")
	limit := f.Duration("limit", time.Hour, "start no further event after this time")
	_ = f.Parse(args)
	name := "millrace"
	if s.kafka {
		name = "kafka"
	} else if s.separate {
		name = "millrace, separate"
	}
	dir, err := os.MkdirTemp("", "chaos-failover-")
	if err != nil {
		return err
	}
	path := cmp.Or(*samples, filepath.Join(dir, "samples"))
	end := time.Now().Add(*limit)
	if *commits {
		name += ", commits"
	}
	if err := events(dir, s, name, path, strings.Fields(*only), *n, *commits, end); err != nil {
		return fmt.Errorf("%w; the nodes' logs are in %s", err, dir)
	}
	return errors.Join(table(path), os.RemoveAll(dir))
}

func events(dir string, s *subject, name, path string, only []string, n int, commits bool, end time.Time) error {
	out, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close()
	c, err := newCluster(dir, s, false, "offsets.topic.num.partitions=1")
	if c != nil {
		defer c.close()
	}
	if err != nil {
		return err
	}
	topic, ask := topic, oneProduce
	if commits {
		topic, ask = "__consumer_offsets", oneCommit
		err = c.createOffsetsTopic()
	} else {
		err = c.create(topic, 1)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := startProbe(ctx, c.at.Clients, ask(topic))
	defer p.done.Wait()
	defer cancel()
	for i := range n {
		for _, what := range only {
			if time.Now().After(end) {
				return nil
			}
			took, was, err := c.event(p, topic, what, i)
			if err != nil {
				return fmt.Errorf("%s %d: %w", what, i, err)
			}
			if _, err := fmt.Fprintf(out, "%s\t%s\t%.3f\n", name, was, took.Seconds()*1e3); err != nil {
				return err
			}
		}
	}
	return nil
}

// createOffsetsTopic creates __consumer_offsets by asking for a coordinator.
func (c *cluster) createOffsetsTopic() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var err error
	if late := waitFor(time.Minute, func() bool { err = c.admin.FindGroupCoordinators(ctx, "probe")["probe"].Err; return err == nil }); late != nil {
		return fmt.Errorf("find the coordinator of a group: %w", err)
	}
	return nil
}

// event triggers an event and waits until the cluster has recovered. It returns the time without
// acknowledgements, and the exact kind of the event.
func (c *cluster) event(p *probe, topic, what string, i int) (took time.Duration, was string, err error) {
	if err := c.awaitInSync(topic, 2*time.Minute); err != nil {
		return 0, "", err
	}
	all, err := c.partitions(topic)
	if err != nil {
		return 0, "", err
	}
	old, was := int(all[0].Leader)-1, what
	victims := []int{old}
	if what == "kill" {
		chief, err := c.controller()
		if err == nil && i%2 == 1 && chief >= nodes {
			victims = []int{chief, old}
		} else if err == nil && i%2 == 1 && chief != old {
			err = c.makeLeader(topic, chief)
			old, victims = chief, []int{chief}
		}
		if err != nil {
			return 0, "", err
		}
		if chief == victims[0] {
			was = "kill, quorum"
		}
	}
	if err := waitFor(time.Minute, func() bool { p.mu.Lock(); defer p.mu.Unlock(); return time.Since(p.last[old]) < 100*time.Millisecond }); err != nil {
		return 0, "", fmt.Errorf("node %d is the leader but acknowledges nothing: %w", old+1, err)
	}
	if what == "move" {
		if err := c.setPreferredLeader(topic, (old+1)%nodes); err != nil {
			return 0, "", err
		}
	}
	g := p.startGap(old)
	switch what {
	case "kill":
		c.kill(victims...)
	case "pause":
		err = c.signal(old, syscall.SIGSTOP)
	case "move":
		err = c.elect(topic)
	case "shutdown":
		err = c.signal(old, syscall.SIGTERM)
	default:
		err = errors.New("unknown event")
	}
	if err != nil {
		return 0, "", err
	}
	if took, err = g.length(2 * time.Minute); err != nil {
		return 0, "", err
	}
	switch what {
	case "kill":
		err = c.restart(victims...)
	case "pause", "shutdown":
		if what == "pause" {
			err = c.signal(old, syscall.SIGCONT)
		}
		// A paused node is restarted, too, because the cluster waits longer for a node that
		// returned from a pause.
		if err == nil {
			err = c.stop(old)
		}
		if err == nil {
			err = c.restart(old)
		}
	}
	return took, was, err
}

// setPreferredLeader makes a node the first replica of the partition.
func (c *cluster) setPreferredLeader(topic string, i int) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(topic, 0, []int32{int32(i + 1), int32((i+1)%nodes + 1), int32((i+2)%nodes + 1)})
	got, err := c.admin.AlterPartitionAssignments(ctx, req)
	if err := cmp.Or(err, got.Error()); err != nil {
		return fmt.Errorf("make node %d the preferred leader: %w", i+1, err)
	}
	return waitFor(time.Minute, func() bool {
		all, err := c.partitions(topic)
		return err == nil && all[0].Replicas[0] == int32(i+1) && len(all[0].ISR) == nodes
	})
}

// elect makes the first replica the leader.
func (c *cluster) elect(topic string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var set kadm.TopicsSet
	set.Add(topic, 0)
	got, err := c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
	if err != nil {
		return fmt.Errorf("elect a leader: %w", err)
	}
	if r := got[topic][0]; r.Err != nil {
		return fmt.Errorf("elect a leader: %w (%s)", r.Err, r.ErrMessage)
	}
	return nil
}

// makeLeader makes a node the leader.
func (c *cluster) makeLeader(topic string, i int) error {
	// another election came first
	if err := errors.Join(c.setPreferredLeader(topic, i), c.elect(topic)); err != nil && !errors.Is(err, kerr.ElectionNotNeeded) {
		return err
	}
	return waitFor(time.Minute, func() bool {
		all, err := c.partitions(topic)
		return err == nil && all[0].Leader == int32(i+1)
	})
}

// table prints the percentiles of the samples.
func table(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	times := map[[2]string][]float64{}
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Split(lines.Text(), "\t")
		var ms float64
		if len(fields) != 3 {
			return fmt.Errorf("%s: %q is not a sample", path, lines.Text())
		}
		if _, err := fmt.Sscan(fields[2], &ms); err != nil {
			return fmt.Errorf("%s: %q is not a sample: %w", path, lines.Text(), err)
		}
		of := [2]string{fields[0], fields[1]}
		times[of] = append(times[of], ms)
	}
	fmt.Println("| event | broker | n | p50 ms | p90 ms | p99 ms | max ms |\n|---|---|---|---|---|---|---|")
	for _, was := range ways {
		for _, name := range []string{"millrace", "millrace, separate", "kafka", "millrace, commits", "millrace, separate, commits", "kafka, commits"} {
			if all := times[[2]string{name, was}]; len(all) > 0 {
				slices.Sort(all)
				at := func(q float64) float64 { return all[int(q*float64(len(all)-1)+0.5)] }
				fmt.Printf("| %s | %s | %d | %.1f | %.1f | %.1f | %.1f |\n", was, name, len(all), at(0.5), at(0.9), at(0.99), all[len(all)-1])
			}
		}
	}
	return nil
}
