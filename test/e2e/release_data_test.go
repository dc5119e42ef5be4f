package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A data directory of release 0.2.0 opens whole after a clean stop and after kill -9: records
// in the journal, committed, aborted and open transactions, offsets of groups, users, ACLs and
// quotas. That holds also without the index files, which that release took for empty.
func TestDataOfRelease0_2_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.2.0")
}

// Release 0.3.0 adds consumer groups of KIP-848 and share groups.
func TestDataOfRelease0_3_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.3.0")
}

// Release 0.4.0 adds the records of level 6, such as subscriptions to the metrics of clients.
func TestDataOfRelease0_4_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.4.0")
}

// Release 0.5.0 adds the manifests of partitions, and the file with the last trusted time.
func TestDataOfRelease0_5_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.5.0")
}

// Release 0.6.0 adds the records of level 8, such as cluster links.
func TestDataOfRelease0_6_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.6.0")
}

// Release 0.7.0 adds the fillers of accepted losses.
func TestDataOfRelease0_7_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.7.0")
}

// Release 0.8.0 adds the file with the last address of a node.
func TestDataOfRelease0_8_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.8.0")
}

// Release 0.9.0 adds the list of replicas that have left the ISR intact.
func TestDataOfRelease0_9_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.9.0")
}

// Release 0.10.0 adds each topic's switch to fsync, and the second write of the journal.
func TestDataOfRelease0_10_0(t *testing.T) {
	t.Parallel()
	openDataOf(t, "0.10.0")
}

func openDataOf(t *testing.T, release string) {
	old := releaseBinary(t, release)
	for _, c := range []struct {
		name    string
		end     func(*broker)
		removed string
	}{
		{"stop", (*broker).Stop, ""},
		{"kill", (*broker).Kill, ""},
		{"stop, no indexes", (*broker).Stop, "*index"},
		{"kill, no transaction indexes", (*broker).Kill, "*.txnindex"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			b := newBroker(t, "--port", "0", "--data-dir", dir)
			b.Command[0] = old
			b.Set("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
			b.StartAndAwait()
			if isAtLeast(release, "0.7.0") {
				loseFirstRecord(t, b, dir)
			}
			want := fillEverything(t, b, dir)
			settings, newGroups := securitySettings(t, b), ""
			if isAtLeast(release, "0.3.0") {
				fillNewGroups(t, b)
				newGroups = newGroupOffsets(t, b)
			}
			if isAtLeast(release, "0.4.0") {
				commands(t, "-b", b.Kafka).Must(0, "config set client-metrics/all metrics=* interval.ms=12345")
			}
			var source *broker
			if isAtLeast(release, "0.6.0") {
				source = newBroker(t, "--port", "0", "--data-dir", t.TempDir())
				source.StartAndAwait()
				create(t, source, "linked", 1, nil)
				commands(t, "-b", b.Kafka).Must(0, "link create old --no-acls --from "+source.Kafka)
				produceAndAwaitCopy(t, source, b, "before the upgrade")
			}
			c.end(b)
			if c.removed != "" {
				removeAll(t, filepath.Join(dir, "t-0", c.removed))
			} else {
				commands(t, dir).Expect(0, "log verify")
			}

			b.Command[0] = millrace
			b.StartAndAwait()
			if got := committedValues(t, b, "t"); !slices.Equal(got, want) {
				t.Errorf("committed records: %v, want %v", got, want)
			}
			admin := kadm.NewClient(b.Client())
			for group, want := range map[string]int64{"plain": 3, "in-transaction": 1} {
				offsets, err := admin.FetchOffsets(bounded(t), group)
				if at, _ := offsets.Lookup("t", 0); err != nil || at.At != want {
					t.Errorf("group %s is at %+v, want %d: %v", group, at, want, err)
				}
			}
			if got := securitySettings(t, b); got != settings {
				t.Errorf("users, ACLs and quotas:\n%s\nwant\n%s", got, settings)
			}
			if isAtLeast(release, "0.3.0") {
				if got := newGroupOffsets(t, b); got != newGroups {
					t.Errorf("the new groups are at %s, want %s", got, newGroups)
				}
			}
			if isAtLeast(release, "0.4.0") {
				commands(t, "-b", b.Kafka).Must(0, "config get client-metrics/all", "12345")
			}
			if source != nil {
				produceAndAwaitCopy(t, source, b, "after the upgrade")
			}
			if isAtLeast(release, "0.7.0") {
				commands(t, dir).Expect(0, "log stat", "lossy-0: accepted loss: 0")
				wantOutput(t, commands(t, "-b", b.Kafka), "kept\n", "consume", "lossy", "-e")
			}
			// The open transaction hides the last record until a new producer with its id aborts it.
			endTransaction(t, b.Client(kgo.TransactionalID("open")), "after", kgo.TryCommit)
			want = append(want, "behind the open transaction", "after")
			wait.ForNoError(t, "the end of the open transaction", func() error {
				got := committedValues(t, b, "t")
				return errorUnless(slices.Equal(got, want), "committed records: %v, want %v", got, want)
			})
			b.Stop()

			b = newBroker(t, "--data-dir", dir)
			b.Set("listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512", "millrace.admin.listener=off",
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
			b.StartAndAwait()
			alice := b.Client(kgo.SASL(scram.Auth{User: "alice", Pass: "a long secret"}.AsSha512Mechanism()))
			for topic, allowed := range map[string]bool{"t": true, "wide": false} {
				if err := alice.ProduceSync(bounded(t), &kgo.Record{Topic: topic}).FirstErr(); (err == nil) != allowed {
					t.Errorf("alice writes to %s: %v", topic, err)
				}
			}
			b.Stop()
		})
	}
}

// loseFirstRecord creates the topic "lossy" with an accepted loss, which the record "kept" follows.
func loseFirstRecord(t *testing.T, b *broker, dir string) {
	t.Helper()
	commands(t, "-b", b.Kafka).Succeed("lost\n", "produce", "lossy")
	b.Stop()
	noError(t, os.RemoveAll(filepath.Join(dir, "lossy-0")))
	b.StartAndAwait()
	commands(t, "-b", b.Kafka).Succeed("kept\n", "produce", "lossy")
	commands(t, "-b", b.Kafka).Must(0, "cluster accept-loss --yes", "accepted the loss")
}

// produceAndAwaitCopy writes a record to the topic "linked" of the source of a link, and waits until
// the target has the same records as the source.
func produceAndAwaitCopy(t *testing.T, source, target *broker, value string) {
	t.Helper()
	brokertest.Produce(t, source.Client(), &kgo.Record{Topic: "linked", Value: []byte(value)})
	commands(t, "-b", target.Kafka).Until(0, "consume linked -e", committedValues(t, source, "linked")...)
}

// fillEverything stores one of each kind of data, and returns the committed values of topic t.
func fillEverything(t *testing.T, b *broker, dir string) (values []string) {
	t.Helper()
	create(t, b, "t", 1, map[string]string{"segment.bytes": "1048576"})
	create(t, b, "wide", 8, nil)
	for _, args := range [][]string{
		{"user", "add", "alice", "--password-file", "/dev/stdin"},
		{"acl", "add", "--allow", "alice", "--operation", "write", "--topic", "t"},
		{"quota", "set", "--user", "alice", "producer_byte_rate=1048576"},
	} {
		commands(t, "-b", b.Kafka).Succeed("a long secret\n", args...)
	}
	plain := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	produce := func(records ...*kgo.Record) {
		t.Helper()
		brokertest.Produce(t, plain, records...)
	}
	// Appends to many partitions at once go through the journal.
	wide := func(more ...*kgo.Record) {
		for p := range int32(8) {
			more = append(more, &kgo.Record{Topic: "wide", Partition: p})
		}
		produce(more...)
	}
	for range 10 {
		wide()
	}
	awaitJournal(t, dir)
	producer := b.Client(kgo.TransactionalID("ended"))
	for i := range 3 { // the keys fill the segments
		endTransaction(t, producer, fmt.Sprint("aborted ", i), kgo.TryAbort)
		endTransaction(t, producer, fmt.Sprint("committed ", i), kgo.TryCommit)
		produce(&kgo.Record{Topic: "t", Key: make([]byte, 600_000), Value: fmt.Append(nil, "plain ", i)})
		values = append(values, fmt.Sprint("committed ", i), fmt.Sprint("plain ", i))
	}
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "t", At: 3, LeaderEpoch: -1})
	if r, err := kadm.NewClient(plain).CommitOffsets(bounded(t), "plain", offsets); err != nil || r.Error() != nil {
		t.Fatal(err, r.Error())
	}
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Kafka), kgo.TransactionalID("session"), kgo.ConsumerGroup("in-transaction"), kgo.ConsumeTopics("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	if err := session.PollRecords(bounded(t), 1).Err(); err != nil {
		t.Fatal(err)
	}
	if err := session.Begin(); err != nil {
		t.Fatal(err)
	}
	if done, err := session.End(bounded(t), kgo.TryCommit); !done || err != nil {
		t.Fatal(done, err)
	}
	beginTransaction(t, b.Client(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute)), "open")
	wide(&kgo.Record{Topic: "t", Value: []byte("behind the open transaction")})
	return values
}

// fillNewGroups lets a consumer group of KIP-848 commit an offset, and gives a share group a start.
func fillNewGroups(t *testing.T, b *broker) {
	t.Helper()
	member := b.Client(kgo.ConsumerGroup("modern"), kgo.ServerSideBalancer(), kgo.ConsumeTopics("wide"), kgo.DisableAutoCommit())
	defer member.Close()
	if err := member.CommitRecords(bounded(t), member.PollRecords(bounded(t), 3).Records()...); err != nil {
		t.Fatal(err)
	}
	start := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "queue", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t",
		Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 2}}}}}
	wait.ForNoError(t, "the start of the share group", func() error {
		r, err := start.RequestWith(bounded(t), member)
		return errorUnless(err == nil && r.ErrorCode == 0 && r.Topics[0].Partitions[0].ErrorCode == 0, "%+v, %v", r, err)
	})
}

// newGroupOffsets returns the kinds and the offsets of the groups of fillNewGroups.
func newGroupOffsets(t *testing.T, b *broker) string {
	t.Helper()
	client := b.Client()
	committed, err := kadm.NewClient(client).FetchOffsets(bounded(t), "modern")
	if err != nil || len(committed) == 0 {
		t.Fatal(committed, err)
	}
	kinds := map[string]string{}
	var start int64
	wait.ForNoError(t, "the coordinators", func() error {
		groups, err := kmsg.NewPtrListGroupsRequest().RequestWith(bounded(t), client)
		if err != nil || groups.ErrorCode != 0 {
			return fmt.Errorf("%+v, %v", groups, err)
		}
		for _, g := range groups.Groups {
			kinds[g.Group] = strings.ToLower(g.GroupType)
		}
		r, err := (&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "queue",
			Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}}}}).RequestWith(bounded(t), client)
		if err != nil || r.Groups[0].ErrorCode != 0 || r.Groups[0].Topics[0].Partitions[0].ErrorCode != 0 {
			return fmt.Errorf("%+v, %v", r, err)
		}
		start = r.Groups[0].Topics[0].Partitions[0].StartOffset
		return nil
	})
	if kinds["modern"] != "consumer" || kinds["queue"] != "share" || start != 2 {
		t.Errorf("the groups are %v, and the share group starts at %d", kinds, start)
	}
	return fmt.Sprint(committed.Sorted())
}

// securitySettings returns the users, ACLs and quotas as the commands list them.
func securitySettings(t *testing.T, b *broker) (all string) {
	t.Helper()
	for _, kind := range []string{"user", "acl", "quota"} {
		out, said, code := commands(t, "-b", b.Kafka).Run("", kind, "list", "-o", "json")
		if code != 0 || !strings.Contains(out, "alice") {
			t.Fatalf("%s list: %s%s", kind, out, said)
		}
		all += out
	}
	return all
}

// beginTransaction begins a transaction with one record of the key k in topic t.
func beginTransaction(t *testing.T, producer *kgo.Client, value string) {
	t.Helper()
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Key: []byte("k"), Value: []byte(value)})
}

// endTransaction runs such a transaction to its end.
func endTransaction(t *testing.T, producer *kgo.Client, value string, end kgo.TransactionEndTry) {
	t.Helper()
	beginTransaction(t, producer, value)
	if err := producer.EndTransaction(bounded(t), end); err != nil {
		t.Fatal(err)
	}
}

// committedValues returns the values that a consumer of committed records gets.
func committedValues(t *testing.T, b *broker, topic string) (values []string) {
	t.Helper()
	consumer := b.Client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(100*time.Millisecond))
	defer consumer.Close()
	ends, err := kadm.NewClient(consumer).ListCommittedOffsets(bounded(t), topic)
	if err != nil || ends.Error() != nil {
		t.Fatal(err, ends.Error())
	}
	end, _ := ends.Lookup(topic, 0)
	for next, ctx := int64(0), bounded(t); next < end.Offset; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("at offset %d of %d: %v", next, end.Offset, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				values = append(values, string(r.Value))
			}
		})
	}
	return values
}

func removeAll(t *testing.T, pattern string) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("%s: no files, %v", pattern, err)
	}
	for _, name := range names {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
}
