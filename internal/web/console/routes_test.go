package console

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/testing/wait"
)

func values(rows []row) (all []string) {
	for _, r := range rows {
		text := r.State
		if r.Value != nil {
			text = strings.TrimSpace(r.Value.Text + " " + r.State)
		}
		all = append(all, text)
	}
	return all
}

func (p page) expectRecords(query object, want ...string) recordPage {
	p.t.Helper()
	got := ask[recordPage](p, "records", query)
	if !slices.Equal(values(got.Rows), want) || len(got.Problems) > 0 {
		p.t.Fatalf("%v: got %q and %q, want %q", query, values(got.Rows), got.Problems, want)
	}
	return got
}

func TestRecords(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t", "partitions": 3})
	cl := p.client(kgo.DefaultProduceTopic("t"))
	var records []*kgo.Record
	for i := range 60 {
		records = append(records, &kgo.Record{Key: fmt.Append(nil, "k", i%20), Value: fmt.Append(nil, "v", i), Timestamp: time.UnixMilli(1.7e12 + int64(i)*1000)})
	}
	records[7].Headers = []kgo.RecordHeader{{Key: "trace", Value: []byte("abc")}}
	check(t, cl.ProduceSync(t.Context(), records...).FirstErr())

	first := ask[recordPage](p, "records", object{"topic": "t"})
	if got := values(first.Rows); len(got) != pageRows || got[0] != "v59" || first.Remaining != 10 {
		t.Fatalf("first page: %q, %d remain", got, first.Remaining)
	}
	p.expectRecords(object{"topic": "t", "cursor": first.Cursor}, "v9", "v8", "v7", "v6", "v5", "v4", "v3", "v2", "v1", "v0")
	if got := p.expectRecords(object{"topic": "t", "key": "k1"}, "v41", "v21", "v1"); *got.KeyPartition != records[1].Partition {
		t.Errorf("the key is said to be in partition %d", *got.KeyPartition)
	}
	p.expectRecords(object{"topic": "t", "text": "abc"}, "v7")
	p.expectRecords(object{"topic": "t", "from": "@1700000058000"}, "v58", "v59")
	p.expectRecords(object{"topic": "t", "from": fmt.Sprint(records[59].Offset), "partition": records[59].Partition}, "v59")
	p.expect(200, `"text":"trace"`, fmt.Sprintf("record?topic=t&partition=%d&offset=%d", records[7].Partition, records[7].Offset), nil)

	p.expect(200, fmt.Sprintf(`"partition":%d`, records[1].Partition), "send", object{"topic": "t", "key": "k1", "value": "new"})
	p.expectRecords(object{"topic": "t", "floor": first.Ends}, "new")
	p.expect(400, "not a position", "records", object{"topic": "t", "from": "@soon"})
	p.expect(409, `does not exist","hint":"the hint for unknown_topic_or_partition"`, "send", object{"topic": "missing"})
	p.expect(409, "no record at offset 999", "record?topic=t&partition=0&offset=999", nil)
	p.expect(200, `"rows":[]`, "groups", nil) // reading leaves no group

	p.expect(200, "", "settings", object{"topic": "t", "name": "max.message.bytes", "value": "100"})
	p.expect(200, `{"name":"max.message.bytes","value":"100"`, "settings?topic=t", nil)
	p.expect(409, "message_too_large", "send", object{"topic": "t", "value": strings.Repeat("x", 200)})
}

func TestLongSearchAllocatesLittle(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t"})
	records := []*kgo.Record{kgo.StringRecord("needle")}
	for range 200 {
		records = append(records, kgo.SliceRecord(make([]byte, 200_000)))
	}
	check(t, p.client(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression())).ProduceSync(t.Context(), records...).FirstErr())
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	var found []string
	for got := (recordPage{Remaining: 1}); got.Remaining > 0; {
		got = ask[recordPage](p, "records", object{"topic": "t", "text": "needle", "cursor": got.Cursor})
		found = append(found, values(got.Rows)...)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; !slices.Equal(found, []string{"needle"}) || allocated > 30e6 {
		t.Errorf("a search through 40 MB has found %q, and allocated %d bytes", found, allocated)
	}
}

func TestRecordsOfTransactionsAreMarked(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t"})
	cl := p.client(kgo.DefaultProduceTopic("t"), kgo.TransactionalID("writer"))
	for _, value := range []string{"a", "b", "c"} {
		check(t, cl.BeginTransaction())
		check(t, cl.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
		if value != "c" {
			check(t, cl.EndTransaction(t.Context(), value == "b"))
		}
	}
	p.expectRecords(object{"topic": "t", "from": "start"}, "a aborted", "abort marker", "b", "commit marker", "c undecided")
	p.expect(200, `"state":"Ongoing"`, "transactions", nil)
}

func TestResetAppliesOnlyItsPlan(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t"})
	for range 3 {
		p.expect(200, "", "send", object{"topic": "t", "value": "v"})
	}
	commit := func(at int64) {
		var offsets kadm.Offsets
		offsets.AddOffset("t", 0, at, -1)
		wait.ForNoError(t, "a commit", func() error { return kadm.NewClient(p.client()).CommitAllOffsets(t.Context(), "a/b", offsets) })
	}
	commit(1)
	plan := ask[resetPlan](p, "reset?group=a/b&to=99", nil)
	if want := []move{{"t", 0, 1, 3, "99 is after the end"}}; !slices.Equal(plan.Moves, want) {
		t.Fatalf("plan: %+v", plan)
	}
	p.expect(200, `"committed_offset":1`, "group?group=a/b", nil)
	commit(2)
	p.expect(409, "have changed", "reset", plan)
	p.expect(200, "", "reset", ask[resetPlan](p, "reset?group=a/b&to=start", nil))
	p.expect(200, `"committed_offset":0`, "group?group=a/b", nil)

	p.client(kgo.ConsumerGroup("a/b"), kgo.ConsumeTopics("t"), kgo.ClientID("busy")).PollRecords(t.Context(), 1)
	p.expect(409, "such as busy", "reset", ask[resetPlan](p, "reset?group=a/b&to=end", nil))
}

func TestPictureSumsUp(t *testing.T) {
	p := start(t)
	var names []string
	for i := range listedRows + 10 {
		names = append(names, fmt.Sprintf("t%03d", i))
	}
	_, err := kadm.NewClient(p.client()).CreateTopics(t.Context(), 1, 1, nil, names...)
	check(t, err)
	p.expect(200, "", "topics", object{"name": "wide", "partitions": picturedPartitions + 1})
	p.expect(200, "", "send", object{"topic": "wide", "value": "v"})
	o := ask[overview](p, "overview", nil)
	wide := o.Topics[len(o.Topics)-1]
	if len(o.Topics) != picturedTopics || wide.Name != "wide" || wide.Partitions != nil || o.Brokers[0].Others.Leaders != len(names)+1-picturedTopics || o.Health.Level == "bad" {
		t.Errorf("overview: %+v", o)
	}
	if got := ask[list[topicRow]](p, "topics?sort=partitions", nil); got.More != 11 || got.Rows[0].Name != "wide" {
		t.Errorf("topics: %+v first, %d more", got.Rows[0], got.More)
	}
}

func TestOffsetsOfADeletedTopicAreNotUsedForItsSuccessor(t *testing.T) {
	p := start(t)
	create := func(value string) {
		p.expect(200, "", "topics", object{"name": "t"})
		wait.For(t, "a record in the topic", func() bool { return p.do("send", object{"topic": "t", "value": value}).Code == 200 })
	}
	create("old")
	old := p.expectRecords(object{"topic": "t"}, "old")
	live := object{"topic": "t", "topic_id": old.TopicID, "floor": old.Ends}
	p.expectRecords(live)
	_, err := kadm.NewClient(p.client()).DeleteTopic(t.Context(), "t")
	check(t, err)
	create("new")
	p.expectRecords(live, "new")
	p.expect(409, "created again", "records", object{"topic": "t", "topic_id": old.TopicID, "cursor": old.Cursor})
}

func TestLiveViewAsksAgainAfterAFailedFetch(t *testing.T) {
	s := &scan{backward: true, parts: []*part{{low: 5, high: 9, err: errors.New("the leader has changed")}}}
	page := recordPage{Cursor: map[int32]int64{}, Ends: map[int32]int64{0: 9}}
	check(t, page.addPositions(s, &recordQuery{Floor: map[int32]offset{0: 5}}))
	if page.Ends[0] != 5 || len(page.Problems) != 1 {
		t.Errorf("%+v", page)
	}
}

func TestCommitsOutsideOfTheLogAreNoRecords(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t", "partitions": 4})
	p.expect(200, "", "send", object{"topic": "t", "partition": 0})
	var offsets kadm.Offsets
	for partition, at := range []int64{math.MaxInt64, math.MaxInt64, -1, math.MinInt64 + 9} {
		offsets.AddOffset("t", int32(partition), at, -1)
	}
	admin := kadm.NewClient(p.client())
	wait.ForNoError(t, "a commit", func() error { return admin.CommitAllOffsets(t.Context(), "g", offsets) })
	list, groups := p.node.View().GroupsInTime(true, 100)
	got := groups[0].Topics[0].Partitions
	if len(got) != 2 || got[0].Offset+got[1].Offset != 1 {
		t.Errorf("the rates are computed from %+v", got)
	}
	if sum := list.Groups[0].Topics[0].Sum; sum.Lag != 0 || sum.Offset != math.MaxInt64 {
		t.Errorf("the sum is %+v", sum)
	}
	p.expect(200, `"committed_offset":"9223372036854775807"`, "group?group=g", nil)
}

func TestAMemberWithALongClientIDIsShownOnce(t *testing.T) {
	id := strings.Repeat("stream-thread", 8)
	var o overview
	o.addClients(&observe.Report{}, observe.Rates{Clients: []observe.ClientRate{{ID: observe.ShortClientID(id), Reads: []string{"t"}}}},
		[]groupinfo.Description{{Members: []groupinfo.Member{{ClientID: id}}}})
	if len(o.Readers) != 0 {
		t.Errorf("consumers without a group: %+v", o.Readers)
	}
}

func TestIncompleteNumbersAreNamed(t *testing.T) {
	if got := gapsOf(&observe.Report{Upgrading: true, Silent: []int32{2}}); got == nil || !strings.Contains(got.Message, "this release") {
		t.Errorf("during an upgrade: %v", got)
	}
	if got := gapsOf(&observe.Report{Restricted: true}); got != nil {
		t.Errorf("for a user with few rights: %v", got)
	}
}
