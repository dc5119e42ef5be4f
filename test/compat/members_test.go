//go:build compat

package compat

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/testing/wait"
)

// member starts a program that reads as a member of a group until it is stopped.
func (p program) member(t *testing.T, addr, group, topic string, flags ...string) *process {
	t.Helper()
	return p.start(t, addr, "consume", append([]string{"--group", group, "--topic", topic, "--count", "0", "--every", "20"}, flags...)...)
}

// owned returns the number of partitions in the last assignment that the process printed, or -1.
func owned(events []event) int {
	for _, e := range slices.Backward(events) {
		if e.name == "assigned" {
			if e.fields[0] == "" {
				return 0
			}
			return strings.Count(e.fields[0], ",") + 1
		}
	}
	return -1
}

func (r *process) untilOwning(partitions int) {
	r.t.Helper()
	r.until(fmt.Sprintf("owning %d partitions", partitions), func(es []event) bool { return owned(es) == partitions })
}

// untilRead waits until the processes have read the given number of different records together. The
// first process must not end before.
func untilRead(want int, rs ...*process) {
	rs[0].t.Helper()
	wait.ForNoError(rs[0].t, rs[0].what+" and the members beside it", func() error {
		seen := map[string]bool{}
		for _, r := range rs {
			events, _ := r.events()
			for _, e := range events {
				if e.name == "record" {
					seen[e.fields[0]+":"+e.fields[1]] = true
				}
			}
		}
		if len(seen) >= want {
			return nil
		}
		select {
		case <-rs[0].ended:
			rs[0].fail("ended when %d of %d records were read", len(seen), want)
		default:
		}
		return fmt.Errorf("%d of %d records are read", len(seen), want)
	})
}

// TestProgramsSharePartitions starts a member that reads four partitions. A second one takes two of
// them and returns them when it leaves, while records are sent. The test uses an eager assignor,
// and a cooperative one if the client has it. No record may be skipped, and no committed record may
// be repeated.
func TestProgramsSharePartitions(t *testing.T) {
	parallelIfQuick(t)
	addr := startBroker(t)
	together(t, func(t *testing.T, p program) {
		assignors := []string{p.eager()}
		if slices.Contains(p.assignors, "cooperative") {
			assignors = append(assignors, "cooperative")
		}
		for _, assignor := range assignors {
			t.Run(assignor, func(t *testing.T) { sharePartitions(t, addr, p, assignor) })
		}
	})
}

func sharePartitions(t *testing.T, addr string, p program, assignor string) {
	topic, group := fresh(t, addr, p.name+"-shared", 4), fresh(t, addr, p.name+"-"+assignor, 0)
	var all lines
	const part = 400
	send := func() {
		more := generate(p, 7, len(all), len(all)+part)
		p.run(t, addr, "produce", "--topic", topic, "--in", more.file(t), "--codec", "none", "--idempotent", fmt.Sprint(p.idempotent))
		all = append(all, more...)
	}
	send()
	first := p.member(t, addr, group, topic, "--assignor", assignor)
	first.untilOwning(4)
	untilRead(len(all), first)

	second := p.member(t, addr, group, topic, "--assignor", assignor)
	send() // while both members read
	second.untilOwning(2)
	first.untilOwning(2)
	untilRead(len(all), first, second)
	send()
	untilRead(len(all), first, second)
	if n := len(named(second.stop(), "record")); n == 0 {
		t.Error("the second member read nothing")
	}
	send() // while the first one takes over the partitions
	first.untilOwning(4)
	untilRead(len(all), first, second)
	first.stop()

	members := map[string][]event{}
	members["the first"], _ = first.events()
	members["the second"], _ = second.events()
	if err := all.check(p, p, append(named(members["the first"], "record"), named(members["the second"], "record")...)); err != nil {
		t.Error(err)
	}
	if err := checkHandovers(p, members); err != nil {
		t.Error(err)
	}
}

// TestProgramsKeepTheirSeats tests static members. One of two members is killed and returns under
// its name within the session. It gets the same partitions at once, without a rebalance for the
// other one. A second process with the same name fences the first.
func TestProgramsKeepTheirSeats(t *testing.T) {
	addr := startBroker(t)
	together(t, func(t *testing.T, p program) {
		if !p.static {
			t.Skip("has no static members")
		}
		topic, group := fresh(t, addr, p.name+"-seats", 4), fresh(t, addr, p.name+"-static", 0)
		all := generate(p, 8, 0, 400)
		p.run(t, addr, "produce", "--topic", topic, "--in", all.file(t), "--codec", "none", "--idempotent", fmt.Sprint(p.idempotent))
		a := p.member(t, addr, group, topic, "--assignor", p.eager(), "--instance", "seat-a")
		a.untilOwning(4)
		b := p.member(t, addr, group, topic, "--assignor", p.eager(), "--instance", "seat-b")
		b.untilOwning(2)
		a.untilOwning(2)
		untilRead(len(all), a, b)
		before, _ := b.events()
		seat := seatOf(a)

		a.kill()
		again := p.member(t, addr, group, topic, "--assignor", p.eager(), "--instance", "seat-a")
		again.untilOwning(2)
		if got := seatOf(again); got != seat {
			t.Errorf("the member came back to %s, it had %s", got, seat)
		}
		more := generate(p, 8, 400, 500)
		p.run(t, addr, "produce", "--topic", topic, "--in", more.file(t), "--codec", "none", "--idempotent", fmt.Sprint(p.idempotent))
		untilRead(len(all)+len(more), again, b, a)
		after, _ := b.events()
		if n := len(named(after, "assigned")) - len(named(before, "assigned")); n != 0 {
			t.Errorf("the other member went through %d assignments meanwhile", n)
		}

		usurper := p.member(t, addr, group, topic, "--assignor", p.eager(), "--instance", "seat-b")
		usurper.untilOwning(2)
		if p.deaf {
			return
		}
		select {
		case <-b.ended:
			if b.err == nil {
				t.Error("the fenced member ended as if nothing were wrong")
			}
		case <-time.After(patience()):
			b.fail("goes on although another process has its name")
		}
	})
}

// seatOf returns the last assignment that the process printed, sorted.
func seatOf(r *process) string {
	events, _ := r.events()
	all := named(events, "assigned")
	partitions := strings.Split(all[len(all)-1].fields[0], ",")
	slices.Sort(partitions)
	return strings.Join(partitions, ",")
}

// TestProgramsWaitForATopic subscribes a member to a topic that does not exist. It must read the
// topic when it is created.
func TestProgramsWaitForATopic(t *testing.T) {
	addr := startBroker(t)
	admin := kadm.NewClient(connect(t, addr))
	together(t, func(t *testing.T, p program) {
		if strings.Contains(p.cannot, "wait") {
			t.Skip("ends with an error when there is no such topic")
		}
		topic, group := fresh(t, addr, p.name+"-to-come", 0), fresh(t, addr, p.name+"-waits", 0)
		m := p.member(t, addr, group, topic, "--assignor", p.eager())
		// Some clients join at once. Others join when the topic exists, so this wait may end without a member.
		started := time.Now()
		wait.For(t, "the first member of "+group, func() bool {
			g, err := admin.DescribeGroups(t.Context(), group)
			return (err == nil && len(g[group].Members) > 0) || time.Since(started) > 5*time.Second
		})
		// the subscription may have created it
		if _, err := admin.CreateTopic(t.Context(), 2, 1, nil, topic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			t.Fatal(err)
		}
		all := generate(p, 9, 0, 100)
		p.run(t, addr, "produce", "--topic", topic, "--in", all.file(t), "--codec", "none", "--idempotent", fmt.Sprint(p.idempotent))
		untilRead(len(all), m)
		if err := all.check(p, p, named(m.stop(), "record")); err != nil {
			t.Error(err)
		}
	})
}
