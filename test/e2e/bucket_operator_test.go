package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

const smallTiers = " -c remote.storage.enable=true -c segment.bytes=1048576 -c local.retention.bytes=1"

// produceSegments writes n records to partition 0, each of which fills a segment of 1 MiB.
func produceSegments(t *testing.T, node *brokertest.Node, topic string, n int) {
	cl := node.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for range n {
		brokertest.Produce(t, cl, &kgo.Record{Topic: topic, Value: []byte(strings.Repeat("x", 600_000))})
	}
	cl.Close()
}

// awaitRow waits until the output of a command has a row with these cells.
func awaitRow(tool brokertest.Tool, line, cells string) {
	tool.T.Helper()
	row := regexp.MustCompile(`(?m)(^|\s)` + strings.ReplaceAll(regexp.QuoteMeta(cells), " ", " +") + ` *$`)
	wait.ForNoError(tool.T, line+" with "+cells, func() error {
		output, err := tool.Try(0, line)
		if err == nil && !row.MatchString(output) {
			_, err = tool.Try(0, line, "the row "+cells)
		}
		return err
	})
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// objectOf returns the path of an object in the segment of the topic t that begins at an offset.
func objectOf(t *testing.T, bucket, offset, name string) string {
	t.Helper()
	found, _ := filepath.Glob(filepath.Join(bucket, "*", "topics", "t-*", "0", "*"+offset+"-*", name)) // the pattern is valid
	if len(found) != 1 {
		t.Fatalf("%s of segment %s: %q", name, offset, found)
	}
	return found[0]
}

func TestAnOperatorSeesTheFaultsOfABucket(t *testing.T) {
	t.Parallel()
	program, bucket := binary.Path(t), filepath.Join(t.TempDir(), "share")
	noError(t, os.Mkdir(bucket, 0o700))
	node := brokertest.NewNode(t, program, "--port", "0", "--data-dir", t.TempDir(), "--bucket", "file://"+bucket).StartAndAwait()
	offline := brokertest.Tool{T: t, Program: program}
	tool := offline.With("-b", node.Kafka)
	tool.Must(0, "topic create t -p 1"+smallTiers)
	produceSegments(t, node, "t", 6)
	awaitRow(tool, "topic describe t", "0 6 5 5")
	awaitRow(tool, "bucket status --partitions", "t 0 5 2.9 MiB 0 5 5 6")
	tool.Expect(0, "cluster health", "note: the bucket has no backup of this cluster")
	tool.Must(0, "backup file://"+bucket)
	noError(t, os.WriteFile(bucket+".properties", []byte("millrace.bucket=file://"+bucket+"\n"), 0o600))
	tool.Expect(0, "doctor --only cluster --config "+bucket+".properties", "ok    bucket: delete", "ok    backup in the bucket", "5 of at most 2,000,000")
	tool.Expect(0, "bucket status --verify", "s ago", "this cluster, which owns it", "verified 5 segments: no object is missing or has a wrong size\n")
	tool.Expect(3, "bucket status file://"+t.TempDir(), "it is not the bucket in which this cluster has its segments")
	tool.Expect(1, "bucket status -o json file:///no/such/share", `"folders": null`, "could not be read from this machine", "mount its file system")

	// Dropped segments and running uploads are not unused.
	tool.Must(0, "topic trim t --before 1 --yes")
	partition := filepath.Dir(filepath.Dir(objectOf(t, bucket, "1", "index")))
	for _, segment := range []string{"00000000000000000002-00000000000000aa", "00000000000000000005-00000000000000aa"} {
		noError(t, os.Mkdir(filepath.Join(partition, segment), 0o700))
		noError(t, os.WriteFile(filepath.Join(partition, segment, "index"), []byte("seven b"), 0o600))
	}
	tool.Expect(0, "bucket status --verify", "WAITS FOR DELETION", "00000000000000000002-00000000000000aa/", "; 1 unused object with 7 B\n")

	part := objectOf(t, bucket, "1", "*.log")
	noError(t, os.Rename(part, bucket+".part"))
	noError(t, os.Truncate(objectOf(t, bucket, "3", "*.log"), 10))
	noError(t, os.Truncate(objectOf(t, bucket, "4", "index"), 50))
	tool.Expect(4, "bucket status --verify", "1 missing, 1 wrong_size, 1 damaged", filepath.Base(part), "10 bytes instead of")
	tool.Expect(4, "log mirror --exit --data-dir "+t.TempDir(), "t-0 at offset 1", "missing in its bucket")
	tool.Expect(3, "cluster health", "has found 1 object of the bucket missing or damaged (t/0 from offset 1 to 1)")
	tool.Must(0, "topic trim t --before 2 --yes")
	tool.Expect(0, "cluster health")

	noError(t, os.Rename(bucket, bucket+".away"))
	tool.Expect(3, "cluster health", "the bucket has failed", "create it, or mount its file system")
	tool.Expect(3, "doctor --only cluster --bucket file://"+bucket, "fail  bucket: put", "fail  bucket  ")
	noError(t, os.Rename(bucket+".away", bucket))
	tool.Expect(0, "cluster health")
}

func TestOfflineToolsWithATieredTopic(t *testing.T) {
	t.Parallel()
	program := binary.Path(t)
	bucket := t.TempDir()
	dir := t.TempDir()
	copies := t.TempDir()
	node := brokertest.NewNode(t, program, "--port", "0", "--data-dir", dir, "--bucket", "file://"+bucket).StartAndAwait()
	offline := brokertest.Tool{T: t, Program: program}
	tool := offline.With("-b", node.Kafka)
	tool.Must(0, "topic create t -p 1"+smallTiers)
	tool.Must(0, "topic create young -p 1"+smallTiers)
	produceSegments(t, node, "t", 3)
	produceSegments(t, node, "young", 1)
	awaitRow(tool, "topic describe t", "0 3 2 2")
	tool.Expect(0, "log mirror --exit --data-dir "+copies+"/mirror", "t is tiered in the source")
	offline.Expect(0, "log dump -o jsonl "+objectOf(t, bucket, "1", "*.log"), `"base_offset":1,`)
	node.Kill()
	if cached, _ := filepath.Glob(filepath.Join(dir, "millrace-cache-*")); len(cached) == 0 {
		t.Error("the mirror has left no file in the cache")
	}
	offline.Expect(0, "log verify "+dir, "no damage")
	offline.Expect(0, "log dump --all "+dir)
	node.StartAndAwait().Stop()
	offline.Expect(0, "log repair --yes "+dir)

	offline.Expect(1, "log export "+copies+"/all --data-dir "+dir, "t-0 has the offsets 0 to 1 only in the bucket", "log mirror")
	offline.Expect(0, "log export "+copies+"/young -t young --data-dir "+dir, "remote.storage.enable=true was ignored")
	offline.Expect(0, "log import "+copies+"/young --data-dir "+copies+"/back") // it refuses tiered topics
	offline.Expect(0, "log export "+copies+"/all --data-dir "+copies+"/mirror")
	offline.Expect(0, "log stat -o json "+copies+"/all/t-0", `"start_offset": 0`, `"records": 3`)
}

func TestBucketStatusSaysWhichFoldersAreUsed(t *testing.T) {
	t.Parallel()
	program := binary.Path(t)
	bucket := t.TempDir()
	dir := t.TempDir()
	offline := brokertest.Tool{T: t, Program: program}
	old := brokertest.NewNode(t, program, "--port", "0", "--data-dir", t.TempDir(), "--bucket", "file://"+bucket).StartAndAwait()
	tool := offline.With("-b", old.Kafka)
	tool.Must(0, "topic create t -p 1"+smallTiers)
	produceSegments(t, old, "t", 3)
	awaitRow(tool, "topic describe t", "0 3 2 2")
	tool.Must(0, "backup file://"+bucket)
	old.Kill()

	offline.Must(0, "restore file://"+bucket+" --data-dir "+dir)
	node := brokertest.NewNode(t, program, "--port", "0", "--data-dir", dir, "--bucket", "file://"+bucket).StartAndAwait()
	tool = offline.With("-b", node.Kafka)
	tool.Expect(0, "bucket status --verify", "this cluster (1.1 MiB in 2 segments)\n", "verified 2 segments: no object is missing or has a wrong size\n")
	tool.Must(0, "backup file://"+bucket)
	tool.Must(0, "topic delete t --yes")
	tool.Expect(0, "bucket status", "t (deleted topic)", " the backup of ")
	tool.Must(0, "backup file://"+bucket)
	tool.Expect(0, "bucket status", "only its own backup, unless its cluster runs")

	manifests, _ := filepath.Glob(filepath.Join(bucket, "*", "backup", "manifest.json")) // the pattern is valid
	for _, manifest := range manifests {
		noError(t, os.Truncate(manifest, 10))
	}
	tool.Expect(1, "bucket status -o json", `"used": null`, "could not be read")
}

func TestTieredTopicsInAChangingCluster(t *testing.T) {
	effort.OnlyFull(t, "it moves partitions in a cluster of four")
	t.Parallel()
	program, bucket := binary.Path(t), t.TempDir()
	c := brokertest.NewCluster(t, program, make([]string, 4), brokertest.NoDemotion, "millrace.bucket=file://"+bucket)
	c.Start(0, 1, 2, 3)
	offline := brokertest.Tool{T: t, Program: program}
	tool := offline.With("-b", c.At.Clients[0])
	tool.Until(0, "topic create t -p 4 -r 2 --if-not-exists"+smallTiers)
	tool.Must(0, "cluster move t --to 3,4")
	produceSegments(t, c.Nodes[0], "t", 5)
	awaitRow(tool, "topic describe t", "0 5 4 4")
	tool.Must(0, "cluster rebalance --yes")
	tool.Must(0, "cluster decommission 4 --yes")
	tool.Must(0, "cluster move t --to 1,2")
	tool.Until(0, "cluster health", "all replicas are in sync;")
	if output := tool.Must(0, "consume t -o start -n 5"); strings.Count(output, "x") < 5*600_000 {
		t.Errorf("the records have %d bytes", len(output))
	}
	offline.Expect(0, "log verify "+c.Nodes[0].Dir+" "+c.Nodes[1].Dir, "no damage") // one of them begins at the end of the list

	c.Nodes[2].Set("millrace.bucket=file://" + t.TempDir()).Restart()
	tool.Until(3, "cluster health", "on broker 3", "is not the bucket in which this cluster has its segments")
}
