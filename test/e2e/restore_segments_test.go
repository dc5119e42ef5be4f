package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

// Each record fills a segment. The bucket ends inside two transactions, whose markers are lost with
// the disk.
func TestARestoreFromSegmentsAlone(t *testing.T) {
	t.Parallel()
	program, bucket := binary.Path(t), t.TempDir()
	offline := brokertest.Tool{T: t, Program: program}
	serve := func(dir string) (*brokertest.Node, brokertest.Tool) {
		node := brokertest.NewNode(t, program, "--port", "0", "--data-dir", dir, "--bucket", "file://"+bucket).StartAndAwait()
		return node, offline.With("-b", node.Kafka)
	}
	restore := "restore file://" + bucket + " --from-segments --data-dir "
	offline.Must(1, restore+t.TempDir(), "has no segments")

	old, tool := serve(t.TempDir())
	tool.Must(0, "topic create t -p 1"+smallTiers)
	produce := func(cl *kgo.Client, letter string) {
		brokertest.Produce(t, cl, &kgo.Record{Topic: "t", Value: []byte(strings.Repeat(letter, 600_000))})
	}
	plain := kgo.ProducerBatchCompression(kgo.NoCompression())
	produce(old.Client(plain), "a")
	aborts, commits := old.Client(plain, kgo.TransactionalID("aborts")), old.Client(plain, kgo.TransactionalID("commits"))
	noError(t, aborts.BeginTransaction())
	noError(t, commits.BeginTransaction())
	produce(aborts, "b")
	produce(commits, "c")
	produce(old.Client(plain), "d")
	produce(old.Client(plain), "e")
	noError(t, aborts.EndTransaction(t.Context(), kgo.TryAbort))
	noError(t, commits.EndTransaction(t.Context(), kgo.TryCommit))
	tool.Until(0, "bucket status", "in 4 segments")
	old.Kill()

	offline.Must(1, "restore file://"+bucket+" --data-dir "+t.TempDir(), "has no backup", "--from-segments")
	offline.Must(2, restore+t.TempDir()+" --node 1", "a single node")
	offline.Must(2, restore+t.TempDir()+" --cluster other", "no segments of the cluster")
	dir := t.TempDir()
	offline.Must(0, restore+dir, "t-0 from offset 0 to 3", "all that was not uploaded", "retention.ms=-1")
	node, tool := serve(dir)
	tool.Must(0, "topic alter t -c segment.bytes=1048576")
	produce(node.Client(plain), "f")
	produce(node.Client(plain), "g")
	letters := ""
	for line := range strings.Lines(tool.Must(0, "consume t -o start -n 5 --isolation-level read_committed")) {
		if len(line) > 600_000 {
			letters += line[:1]
		}
	}
	if letters != "acdfg" {
		t.Errorf("the committed records are %q", letters)
	}
	tool.Until(0, "bucket status --verify", "verified 5 segments: no object is missing")
	tool.Must(0, "backup file://"+bucket, "referring")
	node.Kill()

	// A lost segment does not hide those before it.
	lost := filepath.Dir(objectOf(t, bucket, "1", "index"))
	noError(t, os.RemoveAll(lost))
	offline.Must(2, restore+t.TempDir(), "several clusters")
	cluster, _, _ := strings.Cut(strings.TrimPrefix(lost, bucket+"/"), "/")
	offline.Must(0, restore+t.TempDir()+" --cluster "+cluster, "t-0 from offset 0 to 3", "offsets 1 to 1 of t-0")
}
