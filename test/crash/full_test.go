package crash

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// Another program takes the last block, or also the last inode, before each step. The broker starts,
// serves readers, deletes records and topics, and stops cleanly. The space of a deleted topic
// returns.
func TestNothingButAppendsNeedsFreeSpace(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for _, inodes := range []bool{false, true} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("inodes=%v,killed=%v", inodes, killed), func(t *testing.T) {
				t.Parallel()
				onOwnMachine(t, func(t *testing.T) { withoutFreeSpace(t, inodes, killed) })
			})
		}
	}
}

func withoutFreeSpace(t *testing.T, inodes, killed bool) {
	at := newDisk(t, "ext4", 256).at
	other, fills := filepath.Join(at, "other"), 0
	if err := os.Mkdir(other, 0o755); err != nil {
		t.Fatal(err)
	}
	// Inodes come first, because their names need blocks.
	exhaust := func() {
		for ; inodes && os.WriteFile(filepath.Join(other, fmt.Sprint(fills)), nil, 0o644) == nil; fills++ {
		}
		fill(t, filepath.Join(at, "ballast"))
	}
	testfile.Write(t, filepath.Join(at, "ballast"), "")
	nodes := newNodes(t, []string{filepath.Join(at, "data")})
	b := nodes[0]
	restart := func(kill bool) {
		exhaust()
		if kill {
			b.Kill()
		} else {
			b.Stop()
		}
		exhaust()
		b.StartAndAwait()
		exhaust()
	}
	b.StartAndAwait()
	createTopic(t, nodes, nil)
	p := newProducer(t, nodes, [partitions]int64{})
	p.more(1000)
	p.end()
	admin := kadm.NewClient(newClient(t, nodes))
	if r, err := admin.CreateTopic(bounded(t), 1, 1, nil, "few"); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	few := newClient(t, nodes, kgo.DefaultProduceTopic("few"))
	sent, ctx := 0, bounded(t)
	wait.For(t, "the journal", func() bool {
		if err := few.ProduceSync(ctx, kgo.StringRecord("v")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		sent++
		return sent >= 10 && usesJournal(b)
	})

	restart(killed)
	verify(t, nodes, p.sent)
	var before kadm.Offsets
	before.Add(kadm.Offset{Topic: "few", At: int64(sent - 6)})
	if r, err := admin.DeleteRecords(bounded(t), before); err != nil || r.Error() != nil {
		t.Fatal("DeleteRecords: ", err, r.Error())
	}
	restart(false)
	options := []kgo.Opt{kgo.ConsumeTopics("few"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())}
	if !inodes { // the first group needs more new files than the reserve has
		options = append(options, kgo.ConsumerGroup("first"))
	}
	reader := newClient(t, nodes, options...)
	if got := reader.PollFetches(bounded(t)); got.NumRecords() != 6 {
		t.Fatalf("%d records of 6: %v", got.NumRecords(), got.Err())
	}
	reader.Close()

	restart(killed)
	if r, err := admin.DeleteTopic(bounded(t), topic); err != nil || r.Err != nil {
		t.Fatal("delete the topic: ", err, r.Err)
	}
	wait.For(t, "the removal of the files of the deleted topic", func() bool {
		left, _ := filepath.Glob(filepath.Join(b.Dir, topic+"-*"))
		return len(left) == 0
	})
	b.Stop()
	if strings.Contains(b.Log(), "offline") {
		t.Error("a full disk took something offline")
	}
}
