package checkout

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Result is the result of a search.
type Result struct {
	// Known is the number of inputs of the corpus, and Tried that of the new ones.
	Known, Tried int
	// KnownCoverage is the number of Go's coverage bits that the corpus sets, and Coverage includes
	// the new inputs. A bit stands for a branch and a range of counts.
	KnownCoverage, Coverage int
	Failed                  bool
	// File is the failing input, below the top directory. It is "" if one of the seeds has failed.
	File string
}

// HardlyRan reports whether a search of that length has tried too few inputs to mean anything.
func (r Result) HardlyRan(length time.Duration) bool {
	return r.Tried < max(100, int(10*length.Seconds()))
}

// Search runs go test -fuzz on a target for some time, and copies its output to w. The interesting
// inputs are kept below the directory corpus.
func (b *Builder) Search(ctx context.Context, t Target, length time.Duration, corpus string, w io.Writer) (Result, error) {
	wall := length
	if b.CountsCPU {
		wall *= 100
	}
	// By default Go shrinks each interesting input for up to a minute, and tries nothing else meanwhile.
	c, err := b.command(ctx, t.Package, "-test.run=^$", "-test.fuzz=^Fuzz"+t.Name+"$", "-test.fuzztime="+wall.String(),
		"-test.fuzzminimizetime=20x", "-test.fuzzcachedir="+filepath.Join(corpus, module, t.Package))
	if err != nil {
		return Result{}, err
	}
	c.Env = append(os.Environ(), "GODEBUG=fuzzdebug=1,"+os.Getenv("GODEBUG")) // prints the coverage
	c.Cancel = func() error { return c.Process.Signal(os.Interrupt) }
	c.WaitDelay = 10 * time.Second
	out, err := c.StdoutPipe()
	if err != nil {
		return Result{}, err
	}
	c.Stderr = c.Stdout
	if err := c.Start(); err != nil {
		return Result{}, err
	}
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	if b.CountsCPU {
		watcher.Go(func() { interruptAfterCPU(watching, c.Process, length) })
	}
	r := readProgress(out, w)
	stop()
	watcher.Wait()
	if r.File != "" {
		r.File = filepath.Join(t.Package, r.File)
	}
	if err = c.Wait(); errors.As(err, new(*exec.ExitError)) && (ctx.Err() == nil || r.File != "") {
		r.Failed, err = true, nil
	}
	return r, err
}

// readProgress reads the output of go test -fuzz, and copies it without the lines for debugging.
func readProgress(out io.Reader, w io.Writer) (r Result) {
	figure := regexp.MustCompile(`(execs|entries|initial coverage bits|total bits): (\d+)|baseline coverage: \d+/(\d+)`)
	executions := 0
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadString('\n')
		isDebug := strings.Contains(line, " DEBUG ")
		for _, m := range figure.FindAllStringSubmatch(line, -1) {
			n, _ := strconv.Atoi(m[2] + m[3])
			switch m[1] {
			case "execs":
				executions = n
			case "initial coverage bits":
				r.KnownCoverage, r.Coverage = n, n
			case "total bits":
				r.Coverage = n
			default:
				r.Known = n
			}
		}
		if _, file, found := strings.Cut(line, "Failing input written to "); found {
			r.File = strings.TrimSpace(file)
		}
		if !isDebug && line != "PASS\n" { // the caller decides whether the search has passed
			fmt.Fprint(w, line)
		}
		if err != nil {
			r.Tried = max(executions-r.Known, 0)
			return r
		}
	}
}

// Corpus returns the directory in which go test -fuzz keeps its interesting inputs.
func Corpus(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	return filepath.Join(strings.TrimSpace(string(out)), "fuzz"), nil
}
