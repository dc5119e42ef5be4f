package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/storage/staging"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// wantOutput runs a command, and compares its stdout.
func wantOutput(t *testing.T, m brokertest.Tool, want string, args ...string) {
	t.Helper()
	if got, said, code := m.Run("", args...); got != want || code != 0 {
		t.Errorf("%q: exit code %d and %q, want %q: %s", args, code, got, want, said)
	}
}

// The log has a record, the largest filler, another record, and ends with such a filler. A reader
// that works per offset would not end.
func TestTheCommandsReadPastFillers(t *testing.T) {
	t.Parallel()
	const second = 1 + record.MaxFillerOffsets
	dir := t.TempDir()
	b := newBroker(t, "--port", "0", "--data-dir", dir).Set("offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	for i, value := range []string{"a\n", "b\n"} {
		b.StartAndAwait()
		commands(t, "-b", b.Kafka).Succeed(value, "produce", "t")
		b.Stop()
		end := int64(i)*second + 1
		last, err := os.ReadFile(filepath.Join(dir, "t-0", fmt.Sprintf("%020d.log", end-1)))
		noError(t, err)
		epoch := record.Batch(last).LeaderEpoch()
		noError(t, filler.WriteSegment(vfs.OS, filepath.Join(dir, "t-0"), record.AppendFiller(nil, end, end+record.MaxFillerOffsets, epoch)))
	}
	lost := fmt.Sprintf("t-0: accepted loss: 1-%d\nt-0: accepted loss: %d-%d\n", second-1, second+1, 2*second-1)
	commands(t).Expect(0, "log verify "+dir, lost, "no damage")
	commands(t).Expect(0, "log stat "+dir, lost)
	commands(t).Expect(0, "log verify -o json "+dir, `"accepted_losses"`, fmt.Sprint(second))
	commands(t).Expect(0, "log dump "+dir, "ACCEPTED LOSS")
	commands(t).Expect(0, "log dump -o jsonl "+dir, `"accepted_loss":true`)
	commands(t).Expect(0, "log dump --hex "+filepath.Join(dir, "t-0"), "(accepted loss)")
	wantOutput(t, commands(t), "a\nb\n", "log", "dump", filepath.Join(dir, "t-0"), "-f", `%v\n`)

	b.StartAndAwait()
	m := commands(t, "-b", b.Kafka)
	for _, more := range [][]string{nil, {"--isolation-level", "read_committed"}, {"-g", "g"}, {"-g", "s", "--protocol", "share"}, {"-o", "@0"}} {
		wantOutput(t, m.With(more...), "a\nb\n", "consume", "t", "-e")
	}
	wantOutput(t, m, "b\n", "consume", "t", "-e", "-o", "7")
	wantOutput(t, m, "", "consume", "t", "-e", "-o", "-5")
	admin := kadm.NewClient(b.Client())
	newest, err := admin.ListMaxTimestampOffsets(bounded(t), "t")
	noError(t, err)
	byTime, err := admin.ListOffsetsAfterMilli(bounded(t), newest["t"][0].Timestamp, "t")
	noError(t, err)
	if newest["t"][0].Offset != second || byTime["t"][0].Offset != second {
		t.Errorf("the newest record is %+v, and its time leads to %+v", newest["t"][0], byTime["t"][0])
	}
	m.Succeed("c\n", "produce", "t")
	wantOutput(t, m, "c\n", "consume", "t", "-e", "-g", "g")
	wantOutput(t, m, "c\n", "consume", "t", "-e", "-g", "s", "--protocol", "share")
	m.Expect(0, "cluster verify", "no damage")
}

// The coordinators and the schema registry load their topics from the start, which a loss does not
// move. They pass a removed directory, then its placeholder before the new records, and at last the
// fillers.
func TestASingleNodeLoadsInternalTopicsThatHaveLostTheirBeginning(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBroker(t, "--schemas", "--port", "0", "--data-dir", dir)
	b.Set("offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	round := 0
	// use writes to all internal topics. unread are the records that a group gets before the new one.
	use := func(unread string, subjects ...string) {
		t.Helper()
		round++
		b.StartAndAwait()
		defer b.Stop()
		producer := b.Client(kgo.AllowAutoTopicCreation(), kgo.TransactionalID("x"))
		defer producer.Close()
		noError(t, producer.BeginTransaction())
		brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Value: fmt.Append(nil, round)})
		noError(t, producer.EndTransaction(bounded(t), kgo.TryCommit))
		m, want := commands(t, "-b", b.Kafka), unread+fmt.Sprintln(round)
		wantOutput(t, m, want, "consume", "t", "-e", "-g", "g")
		wantOutput(t, m, want, "consume", "t", "-e", "-g", "s", "--protocol", "share")
		_, err := registryOf(b).Register(fmt.Sprint("subject-", round), "R")
		noError(t, err)
		registryOf(b).Want(200, "GET /subjects", "", subjects...)
		if round == 4 {
			m.Must(0, "cluster accept-loss --yes", "accepted the loss of 4 partitions")
		}
	}
	use("")
	use("", "subject-1")
	for _, topic := range []string{meta.OffsetsTopic, meta.TransactionsTopic, meta.ShareStateTopic, "_schemas"} {
		noError(t, os.RemoveAll(filepath.Join(dir, topic+"-0")))
	}
	use("1\n2\n", `["subject-3"]`)
	use("", "subject-3")
	use("", "subject-3", "subject-4")
	commands(t).Must(0, "log verify "+dir, meta.OffsetsTopic+"-0: accepted loss: 0-")
}

// The segments of a repair that was interrupted after its commit may overlap, so no command takes
// them for the log.
func TestTheCommandsRefuseAPartialRepair(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir, 0)
	commands(t, "-b", b.Kafka).Succeed("a\n", "produce", "t")
	b.Stop()
	noError(t, os.WriteFile(filepath.Join(dir, "t-0", staging.CommitName), nil, 0o644))
	m := commands(t)
	m.Expect(4, "log verify "+dir, "partial-repair")
	m.Expect(1, "log stat "+dir, "log repair was interrupted")
	m.Expect(1, "log dump "+dir, "log repair was interrupted")
	m.Expect(1, "log export "+filepath.Join(t.TempDir(), "kafka")+" --data-dir "+dir, "log repair was interrupted")
	m.Expect(0, "log repair --yes "+dir)
	m.Expect(0, "log verify "+dir, "no damage")
}

// A repair raises the time for releases up to 0.6.0, unless the metadata shows that none can open
// the log.
func TestARepairRecordsItsTimeOnlyBelowTheLevelOfFillers(t *testing.T) {
	t.Parallel()
	c := prepareThree(t).withoutDemotion()
	c.Start(0, 1, 2)
	dir := t.TempDir()
	single := start(t, dir, 0)
	c.topic(c.Client(), "t", 1)
	for node, dir := range map[*broker]string{c.Nodes[0]: c.dirs[0], single: dir} {
		commands(t, "-b", node.Kafka).Succeed("a\n", "produce", "t")
		node.Stop()
		partition := filepath.Join(dir, "t-0")
		noError(t, os.Remove(segment.Path(partition, 0, ".log")))
		commands(t).Must(0, "log repair --yes "+partition)
		if _, err := os.Stat(filepath.Join(partition, engine.GivenUpName)); (err == nil) != (node == single) {
			t.Errorf("on the single node: %t; the file: %v", node == single, err)
		}
	}
}

// The repair knows from other files that the transaction was committed, but a backup gets only the
// batches. A replicated partition gets no marker, because that would keep it from healing.
func TestARepairRestoresALostCommitMarker(t *testing.T) {
	t.Parallel()
	commit := func(client *kgo.Client) {
		defer client.Close()
		noError(t, client.BeginTransaction())
		brokertest.Produce(t, client, &kgo.Record{Topic: "t", Value: []byte("committed")})
		noError(t, client.EndTransaction(bounded(t), kgo.TryCommit))
	}
	// repair corrupts the marker in the last segment, and gives it up.
	repair := func(dir string) {
		paths, _ := filepath.Glob(filepath.Join(dir, "t-0", "*.log"))
		path := paths[len(paths)-1]
		content, err := os.ReadFile(path)
		noError(t, err)
		for b, rest, err := record.Next(content); err == nil; b, rest, err = record.Next(rest) {
			if b.Control() {
				copy(b[len(b)-4:], "junk")
			}
		}
		noError(t, os.WriteFile(path, content, 0o644))
		commands(t).Must(0, "log repair --yes "+dir, "1 checksum")
	}

	dir := t.TempDir()
	b := start(t, dir, 0)
	commit(b.Client(kgo.AllowAutoTopicCreation(), kgo.TransactionalID("x")))
	commands(t, "-b", b.Kafka).Until(0, "consume t -e --isolation-level read_committed", "committed")
	b.Stop()
	repair(dir)
	b.StartAndAwait()
	backup, restored := t.TempDir(), t.TempDir()
	commands(t, "-b", b.Kafka).Must(0, "backup "+backup)
	commands(t).Must(0, "restore "+backup+" --data-dir "+restored)
	wantOutput(t, commands(t, "-b", start(t, restored, 0).Kafka), "committed\n", "consume", "t", "-e", "--isolation-level", "read_committed")

	c := newHealing(t, prepareThree(t), 1, 2)
	commit(c.Client(kgo.TransactionalID("x")))
	c.awaitRecords("0123456789", 0, 1)
	c.Nodes[1].Stop()
	repair(c.dirs[1])
	c.Start(1)
	c.awaitRecords("0123456789", 0, 1)
}
