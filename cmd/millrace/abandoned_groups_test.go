package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/client/txninfo"
	releases "github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// abandon creates the groups PREFIX0, PREFIX1 and so on, with an offset in some partitions.
func abandon(t *testing.T, server *brokertest.Node, prefix string, groups int, topic string, partitions int32) {
	t.Helper()
	var offsets kadm.Offsets
	for p := range partitions {
		offsets.AddOffset(topic, p, 0, -1)
	}
	admin := kadm.NewClient(server.Client())
	wait.ForNoError(t, "the first commit", func() error { return admin.CommitAllOffsets(t.Context(), prefix+"0", offsets) })
	if err := concurrent.Each(groups, 64, func(i int) error { return admin.CommitAllOffsets(t.Context(), fmt.Sprint(prefix, i), offsets) }); err != nil {
		t.Fatal(err)
	}
}

// stall starts a member of a group that has an old unread record in the topic, and commits nothing.
func stall(t *testing.T, server *brokertest.Node, group, topic string) {
	t.Helper()
	brokertest.Produce(t, server.Client(kgo.RecordPartitioner(kgo.ManualPartitioner())), &kgo.Record{Topic: topic, Timestamp: time.Now().Add(-time.Hour)})
	member := server.Client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	if err := member.PollRecords(t.Context(), 1).Err(); err != nil {
		t.Fatal(err)
	}
}

func TestHealthFindsAStalledGroupBesideManyAbandonedOffsets(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	server := startServer(t, t.TempDir(), append(smallCoordinators, "millrace.durability=os")...)
	commands := tool(t, "-b", server.Kafka, "--timeout", "2m")
	commands.Must(0, "topic create wide -p 100")
	abandon(t, server, "stalled-", 1, "wide", 1)
	stall(t, server, "stalled-0", "wide")
	abandon(t, server, "abandoned-", 5000, "wide", 100) // more offsets than a report takes
	commands.Until(0, "cluster health", "group stalled-0 is not reading")
	commands.Until(0, "top -o json", `"stalled-0"`, "idle groups are left out")
	commands.Until(0, "group lag abandoned-1 -o json", `"age_ms": 3`)
}

// For more than 100 groups, that release asks for a report of all groups, and knows no idle ones.
func TestAnEarlierReleaseGetsTheAgesOfIdleGroups(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	const groups = 300
	server := startServer(t, t.TempDir(), append(smallCoordinators, "millrace.durability=os")...)
	tool(t, "-b", server.Kafka).Must(0, "topic create wide -p 100")
	brokertest.Produce(t, server.Client(kgo.RecordPartitioner(kgo.ManualPartitioner())), &kgo.Record{Topic: "wide", Timestamp: time.Now().Add(-time.Hour)})
	abandon(t, server, "idle-", groups, "wide", 100)
	old := brokertest.Tool{T: t, Program: releases.Release(t, "0.10.0")}.With("-b", server.Kafka)
	wait.ForNoError(t, "the ages of all groups", func() error {
		if ages := strings.Count(old.Must(0, "group lag -o json"), `"age_ms": 3`); ages < groups || ages%groups != 0 {
			return fmt.Errorf("%d ages for %d groups", ages, groups)
		}
		return nil
	})
}

func TestCommandsWithManyAbandonedGroups(t *testing.T) {
	t.Parallel()
	groups := effort.Pick(2500, 66_000)
	server := startServer(t, t.TempDir(), append(smallCoordinators, "millrace.durability=os")...)
	commands := tool(t, "-b", server.Kafka, "--timeout", "2m")
	commands.Must(0, "topic create t -p 1")
	abandon(t, server, "tmp-", groups, "t", 1)
	abandon(t, server, "not-tmp-", 1, "t", 1)
	stall(t, server, "tmp-7", "t")
	if out := commands.Must(0, "group lag -o csv"); strings.Count(out, ",t,0,0,0,1,1\n") != groups+1 {
		t.Errorf("group lag has %d lines", strings.Count(out, "\n"))
	}
	commands.Must(0, "cluster health")
	if out, said, _ := commands.Run("", "doctor", "--only", "cluster"); !strings.Contains(out, "groups with a constant lag and no members") {
		t.Errorf("doctor:\n%s%s", out, said)
	}
	out := commands.Must(0, "group delete --match tmp-.* --yes", fmt.Sprintf("%s of %[1]s groups done", cli.Thousands(int64(groups-1))), "groups with members are kept: tmp-7")
	if n := strings.Count(out, "deleted tmp-"); n != groups-1 {
		t.Errorf("%d groups were deleted", n)
	}
	if left := commands.Must(0, "group list -o name"); left != "not-tmp-0\ntmp-7\n" {
		t.Errorf("these groups are left: %.200q", left)
	}
}

func TestGroupDeleteByExpression(t *testing.T) {
	t.Parallel()
	server := startServer(t, t.TempDir(), append(smallCoordinators, "millrace.durability=os")...)
	commands := tool(t, "-b", server.Kafka)
	commands.Must(0, "topic create t u -p 2")
	abandon(t, server, "a", 12, "t", 2)
	abandon(t, server, "a", 2, "u", 1)
	abandon(t, server, "b.*", 1, "t", 1)
	commands.Expect(cli.ExitUsage, "group delete", "GROUP is missing")
	commands.Expect(cli.ExitUsage, "group delete a0 --match a.*", "either GROUP or --match")
	commands.Expect(cli.ExitUsage, "group delete --match= --yes", "empty")
	commands.Expect(cli.ExitUsage, "group delete --match *a --yes", "needs a regular expression")
	commands.Expect(cli.ExitFailed, "group delete a.* --yes", `group "a.*" does not exist`)
	commands.Expect(cli.ExitFailed, "group delete --match a --yes", `no group matches "a"`)
	commands.Expect(0, "group delete --match a --yes --if-exists")
	commands.Expect(cli.ExitUsage, "group delete --match a1|a11", "would delete a11: Empty, the offsets of 2 partitions (t)", "matches 2 groups", "nothing was deleted")
	commands.Expect(0, "group delete --match a.* --topic u --yes", "matches 2 groups", "deleted of a1: the offsets of 1 partition (u)")
	commands.Expect(0, "group delete --match a[0-9] --yes -o json", `"applied": true`, `"name": "a9"`)
	environment := slices.Clip(commands.Env)
	commands.Env = append(environment, "MILLRACE_MATCH=")
	commands.Expect(0, "group delete gone --if-exists --yes")
	commands.Expect(cli.ExitUsage, "group delete --yes", "GROUP is missing")
	commands.Env = append(environment, "MILLRACE_MATCH=a11")
	commands.Expect(0, "group delete b.*0 a10 gone a10 --if-exists --yes", "deleted b.*0\ndeleted a10\n")
	if left := commands.Must(0, "group list -o name"); left != "a11\n" {
		t.Errorf("these groups are left: %q", left)
	}
}

// A broker closes the connection on a request with more than 65,536 names, whether they exist or not.
func TestQueriesWithMoreNamesThanARequestMayHave(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	server := startServer(t, t.TempDir(), append(smallCoordinators, "millrace.durability=os")...)
	raw := server.Client()
	cl := &client.Cluster{Client: kadm.NewClient(raw), Raw: raw, Timeout: wait.Limit}
	ids, groups := make([]string, 66_000), make([]groupinfo.Summary, 66_000)
	for i := range ids {
		ids[i] = fmt.Sprint(i)
		groups[i] = groupinfo.Summary{Name: ids[i], Type: groupinfo.Classic}
	}
	transactions, err := txninfo.Describe(t.Context(), cl, ids)
	if err != nil || len(transactions) != len(ids) {
		t.Fatalf("%d transactional ids, error %v", len(transactions), err)
	}
	described := groupinfo.DescribeListed(t.Context(), cl, groups)
	for i := range ids {
		if !errors.Is(transactions[i].Err, kerr.TransactionalIDNotFound) || !errors.Is(described[i].Err, kerr.GroupIDNotFound) {
			t.Fatalf("name %d: %v, %v", i, transactions[i].Err, described[i].Err)
		}
		described[i].Err = nil
	}
	err = groupinfo.AddLags(t.Context(), cl, described)
	if at := slices.IndexFunc(described, func(d groupinfo.Description) bool { return d.Err != nil }); err != nil || at >= 0 {
		t.Errorf("the offsets of the groups: error %v, first failed group %d", err, at)
	}
}
