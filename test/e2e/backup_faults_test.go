package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// mustSay runs a command that must succeed and print some texts. It returns the output.
func mustSay(t *testing.T, args []string, texts ...string) string {
	t.Helper()
	out, said, code := commands(t).Run("", args...)
	if code != 0 || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out+said, text) }) {
		t.Fatalf("%v: exit code %d, want 0 and %q\n%s%s", args, code, texts, out, said)
	}
	return out
}

// backUpWithGap makes a backup that must exit with 3 and print a text. The time-out is short, so a
// busy machine may cause other errors first.
func backUpWithGap(t *testing.T, dir, address, text string) {
	t.Helper()
	wait.ForNoError(t, "a backup with a gap", func() error {
		out, said, code := commands(t).Run("", "backup", dir, "-b", address, "--timeout", "1s")
		if code == 0 {
			t.Fatalf("exit code 0, want 3 and %q\n%s%s", text, out, said)
		}
		return errorUnless(code == 3 && strings.Contains(out, text), "exit code %d\n%s%s", code, out, said)
	})
}

// startRestored restores a single node, and starts it as the command advises.
func startRestored(t *testing.T, backup string, texts ...string) *broker {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	out := mustSay(t, []string{"restore", backup, "--data-dir", dir}, texts...)
	var settings []string
	for _, setting := range strings.Split(out[strings.LastIndex(out, "millrace server"):], " -o ")[1:] {
		settings = append(settings, strings.TrimSpace(setting))
	}
	return start(t, dir, 0, append(settings, "millrace.admin.listener=off")...)
}

func produceValues(t *testing.T, client *kgo.Client, topic string, values ...string) {
	t.Helper()
	for _, value := range values {
		brokertest.Produce(t, client, &kgo.Record{Topic: topic, Key: []byte("key"), Value: []byte(value)})
	}
}

func wantValues(t *testing.T, address, topic, want string, flags ...string) {
	t.Helper()
	out := mustSay(t, append([]string{"consume", topic, "-b", address, "--exit"}, flags...))
	if got := strings.Join(strings.Fields(out), " "); got != want {
		t.Errorf("topic %s has %q, want %q", topic, got, want)
	}
}

func TestABackupNamesRecordsAboveTheHighWatermark(t *testing.T) {
	t.Parallel()
	c, dir := newThreeWithoutDemotion(t), t.TempDir()
	c.topic(c.Client(), "t", 1, 2)
	c.write("t", "a")
	c.Nodes[1].Stop()
	c.until(0, "under min ISR")
	produceValues(t, c.Nodes[0].Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()), "t", "b", "c")
	backUpWithGap(t, dir, c.At.Clients[0], "the records of t-0 from offset 1 to 2")
	if out, _, code := commands(t).Run("", "backup", "verify", dir); code != 3 {
		t.Errorf("verify: exit code %d\n%s", code, out)
	}
	mirror := []string{"log", "mirror", "--data-dir", t.TempDir(), "-b", c.At.Clients[0], "--exit", "--topic", "t"}
	wait.ForNoError(t, "a mirror with a gap", func() error {
		out, said, code := commands(t).Run("", append(mirror, "--timeout", "1s")...)
		if code == 0 {
			t.Fatalf("log mirror exits with 0\n%s%s", out, said)
		}
		return errorUnless(code == 3 && strings.Contains(said, "t-0 from offset 1 on"), "exit code %d\n%s", code, said)
	})
	wantValues(t, startRestored(t, dir, "not complete").Kafka, "t", "a")
	// The commands wait for the follower.
	c.Nodes[1].Start()
	mustSay(t, append(mirror, "--timeout", wait.Limit.String()), "copied 2 records")
	mustSay(t, []string{"backup", dir, "-b", c.At.Clients[0], "--timeout", wait.Limit.String()})
	wantValues(t, startRestored(t, dir).Kafka, "t", "a b c")
}

// The only replica of two topics is first offline, and then returns with an empty disk.
func TestABackupKeepsTheLastCopy(t *testing.T) {
	t.Parallel()
	c, dir := prepareThree(t).withoutDemotion(), t.TempDir()
	c.Set("offsets.topic.num.partitions=1", "log.cleaner.backoff.ms=10")
	c.Start(0, 1, 2)
	client, address := c.Client(), c.At.Clients[0]
	admin := kadm.NewClient(client)
	for _, topic := range []string{"t", "compacted"} {
		c.topic(client, topic, 3)
		mustSay(t, []string{"topic", "alter", topic, "-c", "min.insync.replicas=1", "-b", address})
		produceValues(t, client, topic, "a")
	}
	mustSay(t, []string{"topic", "alter", "compacted", "-c", "cleanup.policy=compact", "-c", "segment.ms=1", "-c", "min.cleanable.dirty.ratio=0", "-b", address})
	mustSay(t, []string{"backup", dir, "-b", address})
	produceValues(t, client, "t", "b", "c", "d")
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 4, -1)
	wait.ForNoError(t, "a commit", func() error { return admin.CommitAllOffsets(bounded(t), "readers", offsets) })

	c.Nodes[2].Stop()
	backUpWithGap(t, dir, address, "the records of t-0 from offset 1 on")
	r := startRestored(t, dir, "group readers in t-0 from 4 to 1")
	produceValues(t, r.Client(), "t", "w", "x", "y", "z")
	wantValues(t, r.Kafka, "t", "w x y z", "--group", "readers")

	if err := os.RemoveAll(c.dirs[2]); err != nil {
		t.Fatal(err)
	}
	mustSay(t, []string{"cluster", "voter", "remove", "3", "-b", address})
	c.Start(2)
	for _, topic := range []string{"t", "compacted"} {
		mustSay(t, []string{"topic", "alter", topic, "-c", "unclean.leader.election.enable=true", "-b", address})
	}
	wait.For(t, "a compaction of the new records", func() bool {
		produceValues(t, client, "compacted", "new")
		first, _, _ := commands(t).Run("", "consume", "compacted", "-b", address, "--exit", "-n", "1", "-f", "%o")
		return first != "" && strings.TrimSpace(first) != "0"
	})
	backUpWithGap(t, dir, address, "t-0: the cluster has lost the records from offset 0 on")
	produceValues(t, client, "t", "new", "new")
	backUpWithGap(t, dir, address, "compacted-0: the cluster has lost or replaced records")
	r = startRestored(t, dir)
	wantValues(t, r.Kafka, "t", "a")
	wantValues(t, r.Kafka, "compacted", "a")

	mustSay(t, []string{"backup", dir, "-b", address, "--accept-loss"}, "the loss is accepted")
	mustSay(t, []string{"topic", "delete", "t", "--yes", "-b", address})
	mustSay(t, []string{"backup", dir, "-b", address, "--keep-deleted", "7d"}, "topic t is kept until")
	wantValues(t, startRestored(t, dir).Kafka, "t", "new new")
}

// A node without a majority cannot know whether its metadata is the newest.
func TestABackupNamesNodesThatDoNotAnswer(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	c.until(0, "healthy", "3 brokers")
	for _, b := range c.Nodes[1:] {
		_ = b.Cmd.Process.Kill() // both end before one can be fenced
	}
	backUpWithGap(t, t.TempDir(), c.At.Clients[0], "does not respond, and the others have not noticed")
}

func wantSetting(t *testing.T, b *broker, resource, name, want string) {
	t.Helper()
	out := mustSay(t, []string{"config", "get", resource, name, "-b", b.Kafka, "-o", "value"})
	if strings.TrimSpace(out) != want {
		t.Errorf("%s of %s is not %s: %s", name, resource, want, out)
	}
}

func TestACopyHasTheRetentionOfTheOldFiles(t *testing.T) {
	t.Parallel()
	b, dir := start(t, t.TempDir(), 0, "log.retention.ms=-1", "offsets.retention.minutes=99999", "millrace.admin.listener=off"), t.TempDir()
	mustSay(t, []string{"topic", "create", "t", "-b", b.Kafka})
	mustSay(t, []string{"backup", dir, "-b", b.Kafka})
	r := startRestored(t, dir)
	wantSetting(t, r, "topic/t", "retention.ms", "-1")
	wantSetting(t, r, "broker/1", "offsets.retention.minutes", "99999")
	copied := t.TempDir()
	mustSay(t, []string{"log", "mirror", "--data-dir", copied, "-b", b.Kafka, "--exit"})
	wantSetting(t, start(t, copied, 0, "millrace.admin.listener=off"), "topic/t", "retention.ms", "-1")
}

// Release 0.3.0, the first with backups, has made the backup, and runs the broker.
func TestABackupOfRelease0_3_0IsRestoredAndContinued(t *testing.T) {
	t.Parallel()
	old, dir := releaseBinary(t, "0.3.0"), t.TempDir()
	runOld := func(args ...string) {
		t.Helper()
		brokertest.Tool{T: t, Program: old}.Succeed("", args...)
	}
	b := newBroker(t, "--port", "0", "--data-dir", t.TempDir())
	b.Set("log.retention.ms=-1", "millrace.admin.listener=off")
	b.Command[0] = old
	b.StartAndAwait()
	runOld("topic", "create", "t", "-b", b.Kafka)
	produceValues(t, b.Client(), "t", "a")
	runOld("backup", dir, "-b", b.Kafka)

	mustSay(t, []string{"backup", "verify", dir})
	r := startRestored(t, dir, "lacks the settings of the old nodes")
	wantValues(t, r.Kafka, "t", "a")
	wantSetting(t, r, "topic/t", "retention.ms", "-1")

	mustSay(t, []string{"backup", dir, "-b", b.Kafka, "-o", "json"}, `"copied_bytes": 0`)
	produceValues(t, b.Client(), "t", "b")
	mustSay(t, []string{"backup", dir, "-b", b.Kafka})
	wantValues(t, startRestored(t, dir, "retention.ms=-1 of the old nodes").Kafka, "t", "a b")
	// The way back stays open.
	runOld("backup", "verify", dir)
	runOld("backup", dir, "-b", b.Kafka)
	runOld("restore", dir, "--data-dir", t.TempDir())
}

// The default of a cluster of three is 2, or 1 for a topic with one replica.
func TestARestoreKeepsTheDefaultMinISR(t *testing.T) {
	t.Parallel()
	c, dir := newThree(t), t.TempDir()
	c.until(0, "healthy", "3 brokers")
	address := c.At.Clients[0]
	mustSay(t, []string{"topic", "create", "single", "-r", "1", "-b", address})
	mustSay(t, []string{"topic", "create", "triple", "-b", address})
	mustSay(t, []string{"backup", dir, "-b", address})
	for i, b := range c.Nodes {
		b.Kill()
		if os.RemoveAll(c.dirs[i]) != nil {
			t.Fatal("cannot delete", c.dirs[i])
		}
		if out := mustSay(t, []string{"restore", dir, "--data-dir", c.dirs[i], "--node", strconv.Itoa(i + 1)}); strings.Contains(out, "of the old nodes") {
			t.Fatalf("the restore of a cluster without settings sets some:\n%s", out)
		}
	}
	c.Start(0, 1, 2)
	c.until(0, "healthy", "3 brokers")
	produceValues(t, c.Client(), "single", "a")
	if out := mustSay(t, []string{"config", "get", "topic/triple", "min.insync.replicas", "-b", address, "-o", "value"}); strings.TrimSpace(out) != "2" {
		t.Errorf("min.insync.replicas is %s", out)
	}
}

func TestBackupNamesAWrongFlag(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{"backup dir --keep-deleted soon": "--keep-deleted", "backup dir --accept-los": "did you mean --accept-loss", "topik --list": "unknown command"} {
		if _, said, code := commands(t).Run("", strings.Fields(line)...); code != 2 || !strings.Contains(said, want) {
			t.Errorf("%s: exit code %d, want 2 and %q: %s", line, code, want, said)
		}
	}
}

func TestAMirrorContinuesAfterAFullDisk(t *testing.T) {
	t.Parallel()
	disk, c := smallDisk(t, 40), newOperated(t, 1, nil)
	c.topic("t", 1, "1", 6)
	fillDisk(t, disk, 5<<20)
	line := "log mirror --exit --data-dir " + filepath.Join(disk, "copy")
	c.Must(1, line, "hint: free some space")
	if err := os.Remove(filepath.Join(disk, "other")); err != nil {
		t.Fatal(err)
	}
	c.Must(0, line, "lag 0 records")
}
