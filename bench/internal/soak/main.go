// Soak runs three nodes under a steady load for a long time, and fails if a figure drifts. `make
// bench-soak` runs it in the root of the repository, and docs/soak.md describes it.
//
// Three loads run together: the stream, which bench.Run produces and verifies; the updates of a
// compacted topic; and two groups whose members change. After each interval a sample is added to
// the result, and the result is written. The verdict, the chart and the page are functions of it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

// options holds the choices of one run.
type options struct {
	binary, commit string
	dir            string  // directory for the result, the logs and the data of the nodes
	rate           float64 // rate of the stream, in MB/s
	length         time.Duration
	interval       time.Duration // duration of one sample
	settings       []string      // further settings of the nodes
}

// longestRun bounds the memory of the generator, which keeps a histogram of each second.
const longestRun = 6 * time.Hour

func main() {
	var o options
	flag.StringVar(&o.binary, "millrace", "bin/millrace", "the binary to run")
	flag.StringVar(&o.commit, "commit", "", "the commit of the binary")
	flag.StringVar(&o.dir, "dir", "dist/soak", "directory for the result, the logs and the data of the nodes")
	flag.Float64Var(&o.rate, "rate", 10, "MB/s of the stream")
	flag.DurationVar(&o.length, "length", time.Hour, "length of the run")
	flag.DurationVar(&o.interval, "interval", time.Minute, "length of one sample; a shorter one serves to try the program")
	from := flag.String("page", "", "run nothing, but store this result in the repository and write docs/soak.md from it")
	flag.Parse()
	log.SetFlags(log.Ltime)
	var err error
	if *from != "" {
		err = publish(*from, ".")
	} else {
		err = runAndJudge(o)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func runAndJudge(o options) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	r, err := run(ctx, o)
	if r == nil {
		return err
	}
	fmt.Printf("\n%s\nThe result, its chart and the logs of the nodes are in %s.\n", r.report(), filepath.Clean(o.dir))
	if n := len(r.failures()); n > 0 {
		err = errors.Join(err, fmt.Errorf("the soak has failed %d of its checks", n))
	}
	return err
}

func (o options) validate() error {
	switch {
	case !(o.rate >= 1 && o.rate <= 1000):
		return fmt.Errorf("the rate is %g MB/s: choose a RATE from 1 to 1000", o.rate)
	case o.interval < time.Second || o.interval > time.Minute || o.interval%time.Second != 0:
		return fmt.Errorf("the interval is %v: choose whole seconds from 1s to 1m", o.interval)
	case o.length < o.interval || o.length > longestRun || o.length%o.interval != 0:
		return fmt.Errorf("the length is %v: choose a multiple of %v, and at most %.0f MINUTES", o.length, o.interval, longestRun.Minutes())
	}
	return nil
}

// command returns a command that repeats the run.
func (o options) command() string {
	if o.interval == time.Minute {
		return fmt.Sprintf("make bench-soak MINUTES=%.0f RATE=%g", o.length.Minutes(), o.rate)
	}
	return fmt.Sprintf("go run ./bench/internal/soak -length %v -interval %v -rate %g", o.length, o.interval, o.rate)
}
