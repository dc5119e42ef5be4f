package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// makeTiered are the flags with which a topic keeps only its last segment on the disk.
const makeTiered = " -c remote.storage.enable=true -c local.retention.bytes=1"

// produceApart writes values that are a second apart. Each begins a segment if segment.ms is 1.
func produceApart(t *testing.T, client *kgo.Client, topic string, values ...string) {
	t.Helper()
	for i, value := range values {
		at := time.Now().Add(time.Duration(i) * time.Second)
		brokertest.Produce(t, client, &kgo.Record{Topic: topic, Value: []byte(value), Timestamp: at})
	}
}

// awaitLocalStart waits until only the bucket has the records below an offset.
func awaitLocalStart(t *testing.T, client *kgo.Client, topic string, offset int64) {
	t.Helper()
	wait.ForNoError(t, "the upload of "+topic, func() error {
		starts, err := kadm.NewClient(client).ListLocalLogStartOffsets(bounded(t), topic)
		return errorUnless(starts[topic][0].Offset == offset, "the local starts are %v: %v", starts, err)
	})
}

// forceSnapshot changes a long setting until the node has a snapshot of the metadata.
func forceSnapshot(t *testing.T, client *kgo.Client, topic, dir string) {
	t.Helper()
	changes := 0
	wait.For(t, "a snapshot", func() bool {
		for range 20 {
			changes++
			value := strings.Repeat("1000000:1000000,", 2000) + fmt.Sprint("0:", changes)
			// A failed change only delays the snapshot.
			_, _ = kadm.NewClient(client).AlterTopicConfigs(bounded(t), []kadm.AlterConfig{{Name: "leader.replication.throttled.replicas", Value: &value}}, topic)
		}
		return hasSnapshot(dir)
	})
}

func hasSnapshot(dir string) bool {
	names, _ := filepath.Glob(filepath.Join(dir, "__cluster_metadata-0", "*.checkpoint")) // the pattern is valid
	return len(names) > 0
}

// wantRefusedBy0_3_0 stops a node, and starts release 0.3.0 in its directory. That must end without
// a loss of records or metadata. The node is stopped afterwards.
func wantRefusedBy0_3_0(t *testing.T, b *broker, dir string) {
	t.Helper()
	b.Stop()
	read := func() map[string]string {
		all := map[string]string{}
		for _, pattern := range []string{"*/*.log", "*/*.checkpoint"} {
			names, _ := filepath.Glob(filepath.Join(dir, pattern)) // the pattern is valid
			for _, name := range names {
				all[name] = testfile.Read(t, name)
			}
		}
		return all
	}
	before := read()
	// With the setting for the bucket, the release might stop before it reads the directory.
	old := newBroker(t)
	old.Command = []string{releaseBinary(t, "0.3.0")}
	for i := 1; i < len(b.Command); i++ {
		if strings.HasPrefix(b.Command[i], "millrace.bucket=") {
			old.Command = old.Command[:len(old.Command)-1]
		} else {
			old.Command = append(old.Command, b.Command[i])
		}
	}
	err := brokerproc.StartAll(t.Context(), wait.Limit, old.Process)
	if err == nil || !old.Ended() || (!strings.Contains(err.Error(), "metadata") && !strings.Contains(err.Error(), "level")) {
		t.Fatalf("release 0.3.0 does not refuse the metadata: %v", err)
	}
	after := read()
	if len(before) < 2 || len(after) != len(before) {
		t.Errorf("the directory had %d files of logs, and has %d", len(before), len(after))
	}
	for name, was := range before {
		// A single node records its election before it looks at the level.
		if is := after[name]; is != was && !(strings.Contains(name, "__cluster_metadata") && strings.HasPrefix(is, was)) {
			t.Errorf("release 0.3.0 has changed %s", name)
		}
	}
}

func TestTieringWaitsForTheLastNodeOfAnUpgrade(t *testing.T) {
	t.Parallel()
	c, bucket := prepareThree(t), "file://"+t.TempDir()
	for _, b := range c.Nodes {
		b.Command[0] = releaseBinary(t, "0.3.0")
	}
	c.Start(0, 1, 2)
	client := c.Client()
	admin, tool := kadm.NewClient(client), commands(t, "-b", c.At.Clients[0])
	createTopic(t, admin, 1, 3, map[string]*string{"segment.ms": new("1")}, "old")
	produceApart(t, client, "old", "a", "b", "c")
	refused := func(reason string) {
		t.Helper()
		for _, line := range []string{"topic create new", "topic alter old"} {
			wait.ForNoError(t, "the refusal of "+line, func() error {
				out, said, code := tool.Run("", strings.Fields(line+makeTiered)...)
				if code == 0 {
					t.Fatalf("%s succeeds before the upgrade of all nodes: %s", line, out)
				}
				return errorUnless(strings.Contains(out+said, "Tiered") && strings.Contains(out+said, reason), "%s%s", out, said)
			})
		}
	}
	for i, b := range c.Nodes {
		if i == 1 { // a controller of either release refuses
			refused("")
		} else if i == 2 {
			wait.For(t, "an upgraded node to be the controller", func() bool {
				at, _ := c.Controller(client)
				if at == i {
					b.Restart()
				}
				return at != i
			})
			refused("when all nodes of the cluster are upgraded")
		}
		b.Stop()
		b.Command[0] = millrace
		b.Set("millrace.bucket=" + bucket)
		c.Start(i)
		c.AwaitInSync(admin, "old")
	}
	tool.Until(0, "topic alter old"+makeTiered)
	tool.Until(0, "topic create new -p 1 -c segment.ms=1"+makeTiered)
	produceApart(t, client, "new", "d", "e", "f")
	works := func() {
		t.Helper()
		for topic, want := range map[string]string{"old": "a b c", "new": "d e f"} {
			c.AwaitInSync(admin, topic)
			awaitLocalStart(t, client, topic, 2)
			wantValues(t, c.At.Clients[2], topic, want)
		}
	}
	works()

	if hasSnapshot(c.dirs[2]) {
		t.Fatal("the node has a snapshot already")
	}
	wantRefusedBy0_3_0(t, c.Nodes[2], c.dirs[2])
	c.Start(2)
	forceSnapshot(t, client, "new", c.dirs[2])
	wantRefusedBy0_3_0(t, c.Nodes[2], c.dirs[2])
	c.Start(2)
	works()
}

func TestASingleNodeCanGoBackUntilItHasATieredTopic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	bucket := "file://" + t.TempDir()
	old := brokertest.Tool{T: t, Program: releaseBinary(t, "0.3.0")}
	b := start(t, dir, 0, "millrace.bucket="+bucket)
	run := func(line string, texts ...string) { commands(t, "-b", b.Kafka).Must(0, line, texts...) }
	run("topic create t -p 1 -c segment.ms=1")
	produceApart(t, b.Client(), "t", "a", "b", "c")
	run("backup " + bucket)
	b.Stop()
	back := newBroker(t, "--port", "0", "--data-dir", dir)
	back.Command[0] = old.Program
	wantValues(t, back.StartAndAwait().Kafka, "t", "a b c")
	back.Stop()

	// The first refusal has only the level as its reason, because nothing is uploaded yet.
	b.StartAndAwait()
	run("topic create empty" + makeTiered)
	wantRefusedBy0_3_0(t, b, dir)
	b.StartAndAwait()
	run("topic alter t" + makeTiered)
	awaitLocalStart(t, b.Client(), "t", 2)
	if hasSnapshot(dir) {
		t.Fatal("the node has a snapshot already")
	}
	wantRefusedBy0_3_0(t, b, dir)
	forceSnapshot(t, b.StartAndAwait().Client(), "t", dir)
	wantRefusedBy0_3_0(t, b, dir)
	wantValues(t, b.StartAndAwait().Kafka, "t", "a b c")

	// The release refuses both kinds of backups.
	full, copied := t.TempDir(), t.TempDir()
	run("backup "+full, "kind      full")
	run("backup "+bucket, "kind      referring")
	folders, _ := filepath.Glob(filepath.Join(strings.TrimPrefix(bucket, "file://"), "*", "backup")) // the pattern is valid
	if err := os.CopyFS(copied, os.DirFS(folders[0])); err != nil {
		t.Fatal(err)
	}
	for _, backup := range []string{full, copied} {
		old.Must(1, "restore "+backup+" --data-dir "+t.TempDir(), "later release")
	}
	b.Stop()
	wantValues(t, startRestored(t, full, "tiering of t is off").Kafka, "t", "a b c")
	restored := t.TempDir()
	commands(t).Must(2, "restore "+copied+" --data-dir "+restored, "with --bucket")
	commands(t).Must(0, "restore "+copied+" --data-dir "+restored+" --bucket "+bucket, "server --data-dir '"+restored+"' --bucket '"+bucket+"'")
	commands(t).Must(2, "server --port 0 --data-dir "+restored, "start the node with --bucket")
	wantValues(t, start(t, restored, 0, "millrace.bucket="+bucket).Kafka, "t", "a b c")
}
