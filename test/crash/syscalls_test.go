package crash

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// injections are the faults that strace injects into the system calls with which the broker writes:
// an error or a delay.
var injections = []string{
	"fdatasync:error=EIO", "fdatasync:error=ENOSPC", "fdatasync:delay_enter=300000", "fsync:error=EIO",
	"pwrite64:error=EIO", "pwrite64:error=ENOSPC", "pwritev:error=EIO", "pwritev:error=ENOSPC",
	"fallocate:error=EIO", "fallocate:error=ENOSPC", "fallocate:error=EOPNOTSUPP", "ftruncate:error=EIO",
	"renameat:error=EIO", "renameat:error=ENOSPC", "openat:error=EIO", "openat:error=ENOSPC", "openat:error=EMFILE",
	"io_submit:error=EIO", "io_submit:delay_enter=300000",
}

// A system call fails at a random moment after the start of the process. The broker may refuse to
// start, exit, go offline or continue. Then the power is cut. Every acknowledged record must exist,
// although the kernel reports a write error only once. Without separate disks the test uses kill
// -9.
func TestFailingSystemCalls(t *testing.T) {
	if _, err := exec.LookPath("strace"); err != nil {
		t.Skip("SKIPPED: strace is not installed")
	}
	t.Parallel()
	rounds(t, *faults*len(injections), effort.Pick(6, perRound), func(t *testing.T, first, n int) {
		r := random(t)
		at, strike := t.TempDir(), (*node).Kill
		if missing == "" {
			d := newDisk(t, "ext4", 512)
			at, strike = d.at, func(b *node) { d.powerCut(r, b, r.IntN(2) == 0) }
		}
		nodes := newNodes(t, []string{filepath.Join(at, "data")})
		b := nodes[0]
		b.StartAndAwait()
		createTopic(t, nodes, map[string]*string{"segment.bytes": &small})
		p := newProducer(t, nodes, [partitions]int64{})
		trace := filepath.Join(t.TempDir(), "trace")
		hit := 0
		ended := 0
		offline := 0
		for i := range n {
			what := injections[(first+i)%len(injections)]
			call, _, _ := strings.Cut(what, ":")
			b.Kill()
			if err := os.WriteFile(trace, nil, 0o644); err != nil { // strace may be slow to create it
				t.Fatal(err)
			}
			plain := b.Command
			b.Command = append([]string{"strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", trace, "-e", "trace=" + call,
				// counted for each thread; +: also all later calls
				"-e", fmt.Sprintf("inject=%s:when=%d%s", what, 1+r.IntN(8), []string{"", "+"}[r.IntN(2)])}, plain...)
			was, before := p.count.Load(), said(b, "offline until restart")
			b.Start()
			b.Command = plain
			if call == "io_submit" { // it needs the journal, which comes after a second
				p.slow.Store(true)
				wait.For(t, "the journal", func() bool { return b.Ended() || usesJournal(b) })
				p.slow.Store(false)
				was = p.count.Load() + 300 // the thread that submits needs some time of this load, too
			}
			// if nothing happens the broker hangs, and the checks below decide
			wait.For(t, "the effect of the fault", func() bool {
				return b.Ended() || said(b, "offline until restart") > before || p.count.Load() > was+300 || time.Since(b.Started) > 3*time.Second
			})
			if calls, err := os.ReadFile(trace); err != nil {
				t.Fatal(err)
			} else if strings.Contains(string(calls), "(INJECTED)") || strings.Contains(string(calls), "(DELAYED)") {
				hit++
			}
			if b.Ended() {
				ended++
			} else if said(b, "offline until restart") > before {
				offline++
			}
			strike(b)
			b.StartAndAwait()
			p.more(1)
		}
		p.end()
		records := verify(t, nodes, p.sent)
		b.Stop()
		t.Logf("%d lives with a system call that fails, which came up in %d; the broker ended in %d and was offline in %d; then the power went, or only the process; %d records acknowledged, each there once and in order",
			n, hit, ended, offline, records)
	})
}

// A small disk is filled by another program, with or without a kill of the broker. Then that
// program or a shorter retention frees space. Acknowledged records stay readable all the time, and
// the producer continues without help.
func TestFullDisk(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for kind, total := range map[string]int{"ext4": 2 * *fills, "tmpfs": *fills} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			rounds(t, total, perRound, func(t *testing.T, first, n int) {
				r := random(t)
				for done := 0; done < n; {
					before := done
					if !t.Run(strconv.Itoa(done), func(t *testing.T) { done += filled(t, r, kind, n-done, first+done == 0) }) || done == before {
						return // failed or skipped
					}
				}
			})
		})
	}
}

// filled fills a new disk at most so many times, and returns the number. It ends early when the
// records of the test take half of the disk, because they would soon fill it for good.
func filled(t *testing.T, r *rand.Rand, kind string, most int, first bool) (n int) {
	var at string
	if kind == "tmpfs" {
		if missing != "" {
			t.Skip("SKIPPED: ", missing)
		}
		at = filepath.Join(base, "full")
		if err := os.MkdirAll(at, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := unix.Mount("tmpfs", at, "tmpfs", 0, "size=64m"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(at, unix.MNT_DETACH) })
	} else {
		at = newDisk(t, kind, 64).at
	}
	nodes := newNodes(t, []string{filepath.Join(at, "data")}, "log.retention.check.interval.ms=100", "log.segment.delete.delay.ms=0")
	b := nodes[0]
	b.StartAndAwait()
	createTopic(t, nodes, map[string]*string{"segment.bytes": &small})
	p := newProducer(t, nodes, [partitions]int64{})
	admin := kadm.NewClient(newClient(t, nodes))
	for free := int64(math.MaxInt64); n < most && free > 32<<20; n++ {
		retention := first && n == 1 // only once, because retention begins 30 s after a start
		if retention {
			p.more(5000) // more than the space that a volume reserves
		}
		p.more(100)
		ballast := filepath.Join(at, "ballast")
		fill(t, ballast)
		count, since := p.count.Load(), time.Now()
		wait.For(t, "the full disk to stop the producer", func() bool {
			if now := p.count.Load(); now > count {
				count, since = now, time.Now()
			}
			return time.Since(since) > 300*time.Millisecond
		})
		if r.IntN(2) == 0 {
			b.Kill()
			b.StartAndAwait()
		}
		readable(t, nodes)
		if !retention {
			if err := os.Remove(ballast); err != nil {
				t.Fatal(err)
			}
		} else {
			retain := func(bytes string) {
				if _, err := admin.AlterTopicConfigs(bounded(t), []kadm.AlterConfig{{Name: "retention.bytes", Value: &bytes}}, topic); err != nil {
					t.Fatal(err)
				}
			}
			retain("1")
			p.more(100)
			retain("-1")
			if err := os.Remove(ballast); err != nil {
				t.Fatal(err)
			}
		}
		p.more(100)
		var err error
		if free, err = vfs.OS.FreeBytes(at); err != nil {
			t.Fatal(err)
		}
	}
	p.end()
	records := verify(t, nodes, p.sent)
	b.Stop()
	t.Logf("filled %d times; %d records there once and in order", n, records)
	return n
}

// fill fills a disk completely.
func fill(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for step := int64(1 << 20); step >= 4096; {
		size, err := f.Seek(0, 2)
		if err != nil {
			t.Fatal(err)
		}
		if unix.Fallocate(int(f.Fd()), 0, size, step) != nil {
			step /= 2
		}
	}
}

// readable reads one record of each partition.
func readable(t *testing.T, nodes []*node) {
	t.Helper()
	c := newClient(t, nodes, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer c.Close()
	seen := map[int32]bool{}
	for ctx := bounded(t); len(seen) < partitions; {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("nothing can be read from a full disk: %v", err)
		}
		fetches.EachRecord(func(r *kgo.Record) { seen[r.Partition] = true })
	}
}
