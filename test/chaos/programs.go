package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// program is a client of the order system in a process of its own. It contains a producer and a
// member of some groups. The first line on stdin stops the producer, and the end of stdin stops the
// members. The program prints its observations. The fields are separated by tabs. The first two are
// the time in ns since 1970 and the name of the producer, or GROUP/NAME for a member. The others
// are:
//
//	acked PARTITION OFFSET SEQ
//	failed SEQ REASON
//	sent COUNT
//	assigned PARTITION
//	revoked PARTITION
//	read PARTITION OFFSET PRODUCER SEQ (with a blank between the last two)
//	committed PARTITION NEXT
//	trouble REASON
type program struct {
	name    string
	*worker // the worker's stderr is valid after ended is closed
	ended   chan struct{}
	err     error // valid after ended is closed
}

// startProgram starts a client and adds its output to the history.
func startProgram(h *history, name string, argv ...string) (*program, error) {
	w, err := library{name, argv}.start()
	if err != nil {
		return nil, err
	}
	p := &program{name: name, worker: w, ended: make(chan struct{})}
	go func() {
		for line := range w.lines {
			e, err := parse(line)
			if err != nil {
				e = event{Kind: failed, Who: name, Note: err.Error()}
			}
			h.add(e)
		}
		p.err = p.cmd.Wait()
		close(p.ended)
	}()
	return p, nil
}

// parse parses a line of a program's output.
func parse(line string) (e event, err error) {
	bad := fmt.Errorf("a program printed %q", line)
	f := strings.Split(line, "\t")
	if len(f) < 4 {
		return e, bad
	}
	number := func(s string) int64 {
		n, wrong := strconv.ParseInt(s, 10, 64)
		if wrong != nil {
			err = bad
		}
		return n
	}
	e = event{At: number(f[0]), Who: f[1], Kind: kind(f[2])}
	if group, _, ok := strings.Cut(e.Who, "/"); ok {
		e.Group = group
	}
	switch {
	case e.Kind == acked && len(f) == 6:
		e.Partition = int32(number(f[3]))
		e.Offset = number(f[4])
		e.Order = order{e.Who, number(f[5])}
	case e.Kind == failed && len(f) == 5:
		e.Order, e.Note = order{e.Who, number(f[3])}, f[4]
	case e.Kind == sent:
		e.Order = order{e.Who, number(f[3])}
	case e.Kind == assigned, e.Kind == revoked:
		e.Partition = int32(number(f[3]))
	case e.Kind == committed && len(f) == 5:
		e.Partition, e.Offset = int32(number(f[3])), number(f[4])
	case e.Kind == read && len(f) == 6:
		producer, seq, _ := strings.Cut(f[5], " ")
		e.Partition = int32(number(f[3]))
		e.Offset = number(f[4])
		e.Order = order{producer, number(seq)}
	case e.Kind == problem:
		e.Note = f[3]
	default:
		return e, bad
	}
	return e, err
}

func (p *program) stopProducing() error {
	_, err := io.WriteString(p.stdin, "\n")
	return err
}

// stopConsuming stops the program and waits until it has ended.
func (p *program) stopConsuming() error {
	_ = p.stdin.Close()
	select {
	case <-p.ended:
	case <-time.After(time.Minute):
		_ = p.cmd.Process.Kill()
		<-p.ended
		return fmt.Errorf("%s did not end within a minute", p.name)
	}
	if p.err != nil {
		return fmt.Errorf("%s: %w\n%s", p.name, p.err, p.stderr.String())
	}
	return nil
}
