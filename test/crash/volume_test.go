package crash

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
)

// The volume is lost and mounted again, and the machine keeps running. A topic with the durability
// os loses at most its end. A kill alone loses nothing, and is not reported as a loss.
func TestAVolumeIsMountedAgainWithoutAReboot(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			onOwnMachine(t, func(t *testing.T) { mountAgain(t, kind) })
		})
	}
}

func mountAgain(t *testing.T, kind string) {
	const reported = "its page cache may be lost"
	r := random(t)
	d := newDisk(t, kind, 512)
	mode := "os"
	nodes := newNodes(t, []string{filepath.Join(d.at, "data")})
	b := nodes[0]
	b.StartAndAwait()
	createTopic(t, nodes, map[string]*string{"millrace.durability": &mode})
	for round := range 3 {
		p := newProducer(t, nodes, endOffsets(t, nodes))
		p.more(300)
		p.end()
		// The table of logs is on the disk, and the records are not.
		awaitTable(b, p.sent)
		freeze(b)
		if round > 0 {
			d.cut(r, round == 2)
		}
		b.Kill()
		if round > 0 {
			d.back()
		}
		b.StartAndAwait()
		ends := endOffsets(t, nodes)
		if (round == 0 && ends != p.sent) || said(b, reported) != round {
			t.Fatalf("round %d: the logs end at %v of %v, and %d losses are reported", round, ends, p.sent, said(b, reported))
		}
		verify(t, nodes, ends)
	}
}

// awaitTable waits until the table of logs durably has the given ends.
func awaitTable(n *node, ends [partitions]int64) {
	n.T.Helper()
	path := filepath.Join(n.Dir, "millrace-logs")
	wait.For(n.T, "the ends in the table of logs", func() bool {
		out, _ := exec.Command(millrace, "log", "dump", path).Output()
		for _, end := range ends {
			if !strings.Contains(string(out), fmt.Sprintf("written %d,", end)) {
				return false
			}
		}
		return true
	})
	f, err := os.Open(path)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil {
		n.T.Fatal(err)
	}
}

// A copy shares the blocks of the files, so each write needs a new one. Another program then takes
// the last free block. The broker lives, and works again when there is room.
func TestSharedBlocksOnAFullDisk(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for name, size := range map[string]int{"direct": 100_000, "journal": 5000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onOwnMachine(t, func(t *testing.T) { shareAndFill(t, size) })
		})
	}
}

func shareAndFill(t *testing.T, size int) {
	d := newDisk(t, "xfs", 512)
	nodes := newNodes(t, []string{filepath.Join(d.at, "data")}, "millrace.page.cache.bytes=16777216")
	b := nodes[0]
	b.StartAndAwait()
	createTopic(t, nodes, nil)
	sized := func(offset int64) []byte { return fmt.Appendf(nil, "%0*d", size, offset) }
	c := newClient(t, nodes, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	var sent [partitions]int64
	send := func() chan error {
		done := make(chan error, 1)
		c.Produce(t.Context(), &kgo.Record{Topic: topic, Value: sized(sent[0])}, func(_ *kgo.Record, err error) { done <- err })
		sent[0]++
		return done
	}
	other := filepath.Join(d.at, "other")
	for round := range 3 {
		wait.For(t, "the path of the batches", func() bool {
			if err := <-send(); err != nil {
				t.Fatal(err)
			}
			return (size > 12<<10 && writesDirectly(b)) || (size < 12<<10 && usesJournal(b))
		})
		<-send()
		refusals := said(b, "nearly full")
		freeze(b) // so that the batch comes before the broker has seen the free space
		d.command(0, []string{"-a", "--reflink=always", b.Dir, filepath.Join(d.at, fmt.Sprint("copy", round))}, "cp")
		fill(t, other)
		done := send()
		if err := b.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		wait.For(t, "the next check of the free space", func() bool { return b.Ended() || said(b, "nearly full") > refusals })
		if round == 2 && !b.Ended() {
			fill(t, other)
			b.Stop()
			fill(t, other)
			b.StartAndAwait()
		}
		if b.Ended() || said(b, "offline") > 0 {
			t.Fatal("a full disk took something offline")
		}
		if err := errors.Join(os.Remove(other), <-done); err != nil {
			t.Fatal(err)
		}
	}
	verifyValues(t, nodes, sent, sized)
	b.Stop()
}
