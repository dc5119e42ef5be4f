//go:build linux && !386 && !arm

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// startBlocked starts a command, and waits for its first output. The command blocks when the pipe is full.
func startBlocked(t *testing.T, args ...string) (*launched, io.Reader) {
	t.Helper()
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	t.Cleanup(func() { _ = in.Close() })
	// A pipe of the usual size can take the whole output buffer, so a quick signal would find nothing blocked.
	if _, err := unix.FcntlInt(out.Fd(), unix.F_SETPIPE_SZ, 4096); err != nil {
		t.Fatal(err)
	}
	command := startCommand(t, nil, args...)
	command.Stdout = out
	command.run(t)
	_ = out.Close()
	reader := bufio.NewReader(in)
	if _, err := reader.Peek(1); err != nil {
		t.Fatal(err)
	}
	return command, reader
}

// wideFormat makes a few records fill a pipe.
var wideFormat = `%p %o` + strings.Repeat(" ", 1000) + `\n`

// A job has printed a part of its records when others join, so the rebalance takes its partitions.
// Those others leave at once, or stay until they are done.
func TestOverlappingJobsOfAGroupPrintEachRecord(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"classic", "consumer"} {
		for _, count := range []string{"0", "1"} {
			t.Run(protocol+",n="+count, func(t *testing.T) {
				t.Parallel()
				const partitions, records = 6, 1500
				k := kafkatest.Start(t)
				k.CreateTopic("t", partitions)
				// A fetch returns a megabyte of a partition, so each needs several.
				value := make([]byte, 2000)
				kc := clientOf(t, k, kgo.ProducerBatchCompression(kgo.NoCompression()))
				var input []*kgo.Record
				for i := range partitions * records {
					input = append(input, &kgo.Record{Topic: "t", Partition: int32(i % partitions), Value: value})
				}
				if err := kc.ProduceSync(t.Context(), input...).FirstErr(); err != nil {
					t.Fatal(err)
				}
				args := []string{"consume", "t", "-g", "g", "--protocol", protocol, "-e", "-f", wideFormat, "-b", k.Addr()}
				first, blocked := startBlocked(t, args...)
				second, secondOutput := startInto(t, append(args, "-n", count)...)
				third, thirdOutput := startInto(t, append(args, "-n", count)...)
				heartbeats := k.Fail(map[string]kafkatest.API{"classic": kafkatest.Heartbeat, "consumer": kafkatest.ConsumerGroupHeartbeat}[protocol], "")
				tool(t, "-b", k.Addr()).Until(0, "group describe g", "3 members")
				before := heartbeats.Hits()
				wait.For(t, "the news of the rebalance", func() bool { return heartbeats.Hits() > before+1 })
				printed, _ := io.ReadAll(blocked)
				for _, job := range []*launched{first, second, third} {
					job.ends(t, cli.ExitOK)
				}
				all := string(printed) + secondOutput() + thirdOutput()
				if count != "0" && strings.Contains(first.stderr.all.String(), "the other members of the group have yet to finish") {
					// A job with -n has left last, so the rest is for the next run.
					rest, _ := tool(t).Succeed("", args...)
					all += rest
				}
				got := offsetsIn(t, all)
				for p := range partitions {
					if n := len(slices.Compact(slices.Sorted(slices.Values(got[p])))); n != records {
						t.Errorf("partition %d: %d of %d records were printed", p, n, records)
					}
				}
			})
		}
	}
}

// A job ends while another member keeps its partition. If that member is gone when the job has left,
// the job joins again.
func TestTheLastMemberReadsWhatOthersHaveLeft(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 2)
	appendOffsets(t, k, 0, 0, 1)
	appendOffsets(t, k, 1, 0, 1)
	fastHeartbeats := kgo.HeartbeatInterval(100 * time.Millisecond)
	other := clientOf(t, k, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.Balancers(kgo.RangeBalancer()), kgo.DisableAutoCommit(), fastHeartbeats)
	tool(t, "-b", k.Addr()).Until(0, "group describe g", "Stable", " t:0")
	args := []string{"consume", "t", "-g", "g", "-e", "-f", `%p\n`, "-b", k.Addr()}
	out, said := tool(t).Succeed("", args...)
	if strings.Count(out, "\n") != 1 || !strings.Contains(said, "the other members of the group have yet to finish 1 partition") {
		t.Fatalf("printed %q\n%s", out, said)
	}
	other.Close()

	// The coordinator delays the leaving of the job until the other member has left without a commit.
	other = clientOf(t, k, kgo.ConsumerGroup("h"), kgo.ConsumeTopics("t"), kgo.Balancers(kgo.RangeBalancer()), kgo.DisableAutoCommit(), fastHeartbeats)
	tool(t, "-b", k.Addr()).Until(0, "group describe h", "Stable", " t:0")
	held := k.Fail(kafkatest.LeaveGroup, "COORDINATOR_LOAD_IN_PROGRESS")
	job, output := startInto(t, append(args, "-g", "h")...)
	wait.For(t, "the job to leave", func() bool { return held.Hits() > 0 })
	suspend(t, job.Process)
	held.Stop()
	other.Close()
	job.signal(t, syscall.SIGCONT)
	job.ends(t, cli.ExitOK)
	if got := output(); got != "0\n1\n" && got != "1\n0\n" {
		t.Errorf("printed %q\n%s", got, job.stderr.all.String())
	}
}

func TestConsumePrintsTheLastRecordsOfAGrowingTopic(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 2)
	appendOffsets(t, k, 0, 0, 5)
	appendOffsets(t, k, 1, 0, 5)
	kc := clientOf(t, k)
	growing, stop := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	defer producer.Wait()
	defer stop()
	producer.Go(func() {
		for i := 0; growing.Err() == nil; i++ {
			kc.ProduceSync(growing, &kgo.Record{Topic: "t", Partition: int32(i % 2)})
		}
	})
	for range 10 {
		out, _ := tool(t).Succeed("", "consume", "t", "-o", "-5", "-e", "-f", `%p %o\n`, "-b", k.Addr())
		if got := offsetsIn(t, out); len(got[0]) != 5 || len(got[1]) != 5 {
			t.Fatalf("printed %v", got)
		}
	}
}

func TestConsumeSaysThatItsTopicWasDeleted(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", "-g g", "-g g --protocol consumer", "-g g --protocol share"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			k := kafkatest.Start(t)
			for _, again := range []bool{false, true} {
				k.CreateTopic("t", 1)
				appendOffsets(t, k, 0, 0, 1)
				command := startCommand(t, nil, strings.Fields("consume t --timeout 1m -b "+k.Addr()+" "+flags)...)
				command.run(t)
				command.stdout.wait(t, "0\n")
				suspend(t, command.Process)
				tool(t, "-b", k.Addr()).Must(0, "topic delete t --yes")
				want := `topic "t" was deleted while`
				if again {
					k.CreateTopic("t", 1)
					want = `topic "t" was deleted and created again`
				}
				command.signal(t, syscall.SIGCONT)
				command.ends(t, cli.ExitFailed)
				if said := command.stderr.all.String(); !strings.Contains(said, want) {
					t.Errorf("want %q:\n%s", want, said)
				}
			}
		})
	}
}

func TestATrimOvertakesConsume(t *testing.T) {
	t.Parallel()
	const cause = "t partition 0 has no offset 0 any more, because a trim or the retention has deleted the records before offset 6"
	for _, c := range []struct {
		flags, out, said string
		exit             int
	}{
		{"-e", "", cause + "\nhint: to read the remaining records, use -p 0 -o 6", cli.ExitFailed},
		{"-e -g g", "6\n7\n", cause + "; the group continues at offset 6", cli.ExitOK},
		{"-n 2 -g g --protocol consumer", "6\n7\n", cause + "; the group continues at offset 6", cli.ExitOK},
	} {
		k := kafkatest.Start(t)
		k.CreateTopic("t", 1)
		appendOffsets(t, k, 0, 0, 8)
		held := k.Fail(kafkatest.Fetch, "NOT_LEADER_OR_FOLLOWER")
		_, end := tool(t, "-b", k.Addr()).Begin("consume t " + c.flags)
		wait.For(t, "the first fetch", func() bool { return held.Hits() > 0 })
		trim(t, k, 0, 6)
		held.Stop()
		if out, said, exit := end(); out != c.out || exit != c.exit || !strings.Contains(said, c.said) {
			t.Errorf("%s: exit code %d, %q\n%s", c.flags, exit, out, said)
		}
	}
}

// The position of -o does not apply to a committed offset that was trimmed.
func TestAGroupContinuesAtTheStartAfterATrim(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	appendOffsets(t, k, 0, 0, 8)
	commands := tool(t, "-b", k.Addr())
	commands.Must(0, "consume t -g g -n 2")
	trim(t, k, 0, 6)
	commands.Must(0, "consume t -g g -o end -e", "6\n7\nwarning: t partition 0 has no offset 2 any more")
	commands.Must(0, "consume t -g new -o 3 -e", "6\n7\nwarning: t partition 0 has no offset 3 any more")
}

// The broker dies while the member has records to commit, or while it only sends heartbeats.
func TestAGroupMemberWaitsForItsBroker(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		records int
		returns bool
	}{{1, true}, {1, false}, {200, true}, {200, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			server := startServer(t, dir)
			tool(t, "-b", server.Kafka).Succeed(strings.Repeat("a\n", c.records), "produce", "t")
			timeout := map[bool]string{true: "1m", false: "8s"}[c.returns]
			command, blocked := startBlocked(t, "consume", "t", "-g", "g", "-f", `%v`+wideFormat, "--timeout", timeout, "-b", server.Kafka)
			if c.records == 1 {
				tool(t, "-b", server.Kafka).Until(0, "group lag g", "lag 0")
			}
			port := fmt.Sprint(server.Port())
			server.Kill()
			lines := bufio.NewScanner(blocked)
			for i := 0; i < c.records && lines.Scan(); {
				i++
			}
			if !c.returns {
				command.ends(t, cli.ExitTimeout)
				return
			}
			command.stderr.wait(t, "waiting for it")
			brokertest.NewNode(t, binary, "--port", port, "--data-dir", filepath.Join(dir, "data")).Set("millrace.admin.listener=127.0.0.1:0").StartAndAwait()
			tool(t, "-b", server.Kafka).Succeed("later\n", "produce", "t")
			for lines.Scan() {
				if strings.HasPrefix(lines.Text(), "later") {
					return
				}
			}
			t.Errorf("the command has ended:\n%s", command.stderr.all.String())
		})
	}
}

func TestASignalEndsConsumeWhileItsOutputIsBlocked(t *testing.T) {
	t.Parallel()
	for _, resumes := range []bool{true, false} {
		k := kafkatest.Start(t)
		k.CreateTopic("t", 1)
		const records = 2000
		appendOffsets(t, k, 0, 0, records)
		args := []string{"consume", "t", "-g", "g", "-e", "-f", wideFormat, "-b", k.Addr()}
		command, blocked := startBlocked(t, args...)
		command.signal(t, syscall.SIGTERM)
		var printed []byte
		if resumes {
			printed, _ = io.ReadAll(blocked)
			_ = command.Wait() // the reader may be so fast that the command completes
		} else {
			command.ends(t, 128+15)
		}
		rest, _ := tool(t).Succeed("", args...)
		if got := offsetsIn(t, string(printed)+rest)[0]; !slices.Equal(got, offsetsFrom(0, records)) {
			t.Errorf("reader resumes %v: two runs printed %d of %d records", resumes, len(got), records)
		}
	}
}

// A member without a commit may be stuck, so the lag of a long partition is unknown.
func TestMaxLagFailsBeforeTheFirstCommit(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	appendOffsets(t, k, 0, 0, 20)
	trim(t, k, 0, 5)
	clientOf(t, k, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	tool(t, "-b", k.Addr()).Until(0, "group describe g", "Stable", " t:0")
	commands := tool(t, "-b", k.Addr())
	commands.Must(1, "group lag g --max-lag 14", `group "g" has no committed offset in t/0, which has 15 records`)
	commands.Must(1, "group lag --max-lag 14")
	commands.Must(0, "group lag g --max-lag 15")
	commands.Must(0, "group lag g --max-lag 14 --topic t:1")
	commands.Must(0, "group lag g")
}

// On a distant cluster each request costs a round trip, and with a quota it is throttled.
func TestMaxLagSharesTheRequestsOfGroupsWithTheSameQuietPartition(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	k.CreateTopic("quiet", 1)
	commands := tool(t, "-b", k.Addr())
	producer := clientOf(t, k)
	old, recent := &kgo.Record{Topic: "quiet", Timestamp: modelEpoch}, &kgo.Record{Topic: "t"}
	if err := producer.ProduceSync(t.Context(), old, recent).FirstErr(); err != nil {
		t.Fatal(err)
	}
	for _, group := range []string{"a", "b", "c"} {
		// The quiet partition has its own member, so the verdict needs the time of that member's join.
		member := clientOf(t, k, kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
		if err := member.CommitRecords(t.Context(), member.PollFetches(t.Context()).Records()...); err != nil {
			t.Fatal(err)
		}
		clientOf(t, k, kgo.ConsumerGroup(group), kgo.ConsumeTopics("quiet"), kgo.DisableAutoCommit())
	}
	for _, group := range []string{"a", "b", "c"} {
		commands.Until(0, "group describe "+group, "Stable", " quiet:0", " t:0")
	}
	requests := func(groups string) int {
		counted := k.Fail(kafkatest.ListOffsets, "")
		defer counted.Stop()
		commands.Must(0, "group lag --max-lag 0 "+groups, `has not judged quiet:0 of group "a"`)
		return counted.Hits()
	}
	wait.ForNoError(t, "a count without requests of the members", func() error {
		if one, three := requests("a"), requests("a b c"); three != one {
			return fmt.Errorf("one group needs %d requests, and three need %d", one, three)
		}
		return nil
	})
}

func TestMaxLagKeepsPassingAfterTheCommittedRecordsAreDeleted(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 2)
	appendOffsets(t, k, 1, 0, 20)
	member := clientOf(t, k, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	commands := tool(t, "-b", k.Addr())
	commands.Until(0, "group describe g", "Stable", " t:0")
	commit := func(next int64) {
		t.Helper()
		if err := member.CommitRecords(t.Context(), &kgo.Record{Topic: "t", Offset: next - 1, LeaderEpoch: -1}); err != nil {
			t.Fatal(err)
		}
	}
	commit(0)
	commands.Must(1, "group lag g --max-lag 5", "no committed offset in t/1") // no record was committed
	appendOffsets(t, k, 0, 0, 5)
	commit(5)
	trim(t, k, 0, 5)
	commands.Must(0, "group lag g --max-lag 5", "has not judged t:1")

	// A record that is newer than the member should have been committed.
	k.Produce("t", kafkatest.Record{Partition: 1, Value: "new"})
	commands.Must(1, "group lag g --max-lag 5", "no committed offset in t/1")
}

// The first member's commit is older than the quiet partition of the second one.
func TestMaxLagComparesEachMemberWithItsOwnQuietPartition(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	commands := tool(t, "-b", k.Addr())
	for i, name := range []string{"a", "b"} {
		at := time.Now().Add(time.Duration(i-2) * time.Hour)
		k.Produce("quiet-"+name, kafkatest.Record{Time: at})
		k.Produce(name, kafkatest.Record{Time: at.Add(time.Minute)})
		member := clientOf(t, k, kgo.ConsumerGroup("g"), kgo.ConsumeTopics(name, "quiet-"+name), kgo.DisableAutoCommit())
		commands.Until(0, "group describe g", "Stable", " quiet-"+name+":0")
		wait.ForNoError(t, "the commit", func() error {
			return member.CommitRecords(t.Context(), &kgo.Record{Topic: name, LeaderEpoch: -1})
		})
	}
	k.Restart(1) // the broker forgets when the members have joined
	commands.Until(0, "group lag g --max-lag 0", "has not judged quiet-a:0 quiet-b:0")
}

// librdkafka commits only the partitions from which it has read, so a quiet one may get no offset.
func TestMaxLagPassesOnlyForPartitionsWithoutNewRecords(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 3)
	k.CreateTopic("other", 1)
	for partition := range 3 {
		appendOffsets(t, k, partition, 0, 20)
	}
	member := clientOf(t, k, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	commands := tool(t, "-b", k.Addr())
	commands.Until(0, "group describe g", "Stable", " t:0")
	produce := func(topic string, at time.Time) *kgo.Record {
		t.Helper()
		one, err := member.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: at}).First()
		if err != nil {
			t.Fatal(err)
		}
		return one
	}
	commit := func(offset int64) {
		t.Helper()
		if err := member.CommitRecords(t.Context(), &kgo.Record{Topic: "t", Offset: offset, LeaderEpoch: -1}); err != nil {
			t.Fatal(err)
		}
	}
	commit(19)
	commands.Must(1, "group lag g --max-lag 5", "no committed offset in t/1") // an old commit proves nothing

	commit(produce("t", time.Now()).Offset)
	produce("t", time.Now())
	const note = `note: --max-lag has not judged t:1-2 of group "g"`
	commands.Must(0, "group lag g --max-lag 5", note)
	commands.Must(0, "group lag --max-lag 5 -o json", note)
	commands.Must(0, "group lag g --max-lag 5 --watch --count 1", note)
	commands.Must(0, "group lag g --max-lag 5 --watch --count 1 -o json", note)
	commands.Must(0, "group lag g --max-lag 5 --topic t:2", "has not judged t:2 of")
	commands.Must(3, "group lag g --max-lag 0")
	for _, line := range []string{"group lag g --max-lag 20", "group lag g"} {
		if out := commands.Must(0, line); strings.Contains(out, "judged") {
			t.Errorf("%s prints %s", line, out)
		}
	}

	// A second member has only a quiet partition.
	produce("other", modelEpoch)
	clientOf(t, k, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("other"), kgo.DisableAutoCommit())
	commands.Until(0, "group describe g", "Stable", " other:0", " t:0")
	commands.Must(0, "group lag g --max-lag 0 --topic other", "has not judged other:0 of")

	// It ignores a new record, and the later commits of the first member do not hide that.
	ignored := produce("other", time.Now())
	commands.Must(1, "group lag g --max-lag 0 --topic other", "no committed offset in other/0")
	commit(produce("t", ignored.Timestamp.Add(time.Second)).Offset)
	commands.Must(1, "group lag g --max-lag 0 --topic other", "no committed offset in other/0")

	// After a restart the broker does not know when the members have joined.
	k.Restart(1)
	commands.Until(0, "group lag g --max-lag 5 --topic t", note)
	commands.Must(1, "group lag g --max-lag 0 --topic other", "no committed offset in other/0")
}
