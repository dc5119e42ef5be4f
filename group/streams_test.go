package group

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// application is the streams group g. Its one subtopology reads the topic in and has a store.
type application struct {
	t        *testing.T
	shard    *Shard
	image    *meta.Image
	settings Settings
	now      int64
	epochs   map[string]int32 // the last epoch that each member was told
	last     wire.StreamsGroupHeartbeatResponse
}

func newApplication(t *testing.T, partitions int32, settings StreamsSettings) *application {
	a := &application{t: t, image: meta.Empty(), settings: Settings{Streams: settings}, epochs: map[string]int32{}}
	a.createTopic("in", partitions)
	a.createTopic("log", partitions)
	a.failOver(nil)
	return a
}

func (a *application) createTopic(name string, partitions int32) {
	var rs []meta.Record
	if old := a.image.TopicByName(name); old != nil {
		rs = append(rs, meta.RemoveTopicRecord{ID: old.ID})
	}
	id := wire.UUID{1, byte(a.image.Index() + 1)}
	for p := range partitions {
		if p == 0 {
			rs = append(rs, meta.TopicRecord{Name: name, ID: id})
		}
		rs = append(rs, meta.PartitionRecord{TopicID: id, Number: p, Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}})
	}
	im, err := a.image.Apply(rs, a.image.Index()+1)
	if err != nil {
		a.t.Fatal(err)
	}
	a.image = im
}

func (a *application) failOver(log []Record) {
	a.shard = New(Options{Image: func() *meta.Image { return a.image }, Settings: func(Kind, string) Settings { return a.settings }})
	for _, r := range log {
		if err := a.shard.Replay(r.Key, r.Value); err != nil {
			a.t.Fatal(err)
		}
	}
	a.shard.Loaded(a.now)
}

func TestStreamsGroupsHaveEvents(t *testing.T) {
	a := newApplication(t, 2, StreamsSettings{})
	var got []string
	a.shard.options.OnEvent = func(e Event) {
		got = append(got, string(e.Kind)+" "+e.Name())
		if e.Kind == "session-expired" && (e.LastMember == nil || e.LastMember.SilentSession == 0) {
			t.Errorf("the expiry of a thread counts as a crash: %+v", e.LastMember)
		}
	}
	a.beat("a", "active [0 1] standby []")
	a.shard.Advance(a.now + 60_000)
	if want := "joined c on h, rebalanced c on h, session-expired c on h"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

type streamsEdit = func(r *streamsRequest)

// owns reports active and standby tasks.
func owns(active, standby []int32) streamsEdit {
	return func(r *streamsRequest) {
		r.ActiveTasks = []wire.StreamsGroupHeartbeatRequestTaskIDs{{SubtopologyID: "0", Partitions: active}}
		r.StandbyTasks = []wire.StreamsGroupHeartbeatRequestTaskIDs{{SubtopologyID: "0", Partitions: standby}}
		r.WarmupTasks = []wire.StreamsGroupHeartbeatRequestTaskIDs{}
	}
}

func withEpoch(epoch int32) streamsEdit { return func(r *streamsRequest) { r.MemberEpoch = epoch } }

// beat sends a heartbeat, or a join if the member has no epoch. The first letter of a member is its
// process. want has the error, or the tasks and the status codes of the response.
func (a *application) beat(member, want string, edits ...streamsEdit) {
	a.t.Helper()
	r := &streamsRequest{GroupID: "g", MemberID: member, MemberEpoch: max(a.epochs[member], 0), RebalanceTimeoutMs: -1}
	if r.MemberEpoch == joinEpoch {
		none := []wire.StreamsGroupHeartbeatRequestTaskIDs{}
		r.RebalanceTimeoutMs = 30_000
		r.ProcessID = wire.Str(member[:1])
		r.ActiveTasks = none
		r.StandbyTasks = none
		r.WarmupTasks = none
		r.Topology = &wire.StreamsGroupHeartbeatRequestTopology{Subtopologies: []wire.StreamsGroupHeartbeatRequestSubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"in"}, StateChangelogTopics: []wire.StreamsGroupHeartbeatRequestTopicInfo{{Name: "log"}}}}}
	}
	for _, edit := range edits {
		edit(r)
	}
	resp := &a.last
	resp.Default()
	if resp.ErrorCode = CheckStreamsHeartbeat(r, func(string) bool { return true }).Code; resp.ErrorCode == wire.None {
		a.shard.StreamsHeartbeat(a.now, &Client{ID: "c", Host: "/h"}, r, resp)
	}
	var got []string
	a.epochs[member] = cmp.Or(resp.MemberEpoch, a.epochs[member])
	if resp.ErrorCode != wire.None {
		got = append(got, resp.ErrorCode.String())
	} else if resp.ActiveTasks != nil {
		got = append(got, fmt.Sprintf("active %v standby %v", resp.ActiveTasks, resp.StandbyTasks))
	}
	for _, s := range resp.Status {
		got = append(got, fmt.Sprint("status ", s.StatusCode))
	}
	if got := strings.NewReplacer("[{0 ", "", "}]", "").Replace(strings.Join(got, ", ")); got != want {
		a.t.Fatalf("%s gets %q, want %q: %s\n%s", member, got, want, resp.ErrorMessage, a.shard)
	}
}

func TestStreamsRolesChangeInPlace(t *testing.T) {
	a := newApplication(t, 2, StreamsSettings{Standbys: 1})
	a.beat("a", "active [0 1] standby []")
	a.beat("a", "", owns([]int32{0, 1}, nil))
	a.beat("b", "active [] standby [0]")
	a.beat("a", "active [0] standby [1]") // the revoked task is a standby at once
	a.beat("a", "INVALID_REQUEST", owns([]int32{0}, []int32{1}), func(r *streamsRequest) { r.WarmupTasks = nil })
	a.beat("b", "") // two lists confirm nothing (KAFKA-20870)
	a.beat("a", "", owns([]int32{0}, []int32{1}))
	a.beat("b", "active [1] standby [0]")
	a.beat("a", "", withEpoch(leaveEpoch))
	a.beat("b", "active [0 1] standby []") // without a revocation of the standby
}

// The threads of a process share its state directory.
func TestStreamsTaskIsOnceInAProcess(t *testing.T) {
	a := newApplication(t, 1, StreamsSettings{Standbys: 1})
	a.beat("a", "active [0] standby []")
	a.beat("b1", "active [] standby [0]")
	a.beat("b1", "", owns(nil, []int32{0}))
	a.beat("b2", "active [] standby []")
	g := find[*streamsGroup](a.shard, "g")
	g.write(topicrecords.TypeStreamsTarget, "b1", g.targetValue(nil))
	g.write(topicrecords.TypeStreamsTarget, "b2", g.targetValue(slots{{set: "0", role: standbyRole}}))
	g.writeEpoch(g.epoch+1, g.hash)
	g.writeTargetEpoch(a.now, g.epoch)
	a.beat("b2", "")
	a.beat("b1", "active [] standby []")
	a.beat("b2", "")
	a.beat("b1", "", owns(nil, nil))
	a.beat("b2", "active [] standby [0]")
}

// A client that gets a task and loses it between two reports would not report again.
func TestStreamsRevocationWaitsForTheReport(t *testing.T) {
	for _, reports := range []bool{true, false} {
		a := newApplication(t, 2, StreamsSettings{})
		a.beat("a", "active [0 1] standby []")
		a.beat("b", "active [] standby []")
		a.beat("a", "")
		a.beat("a", "active [0 1] standby []", owns(nil, nil)) // it may be opening both tasks now
		a.beat("b", "")
		if reports {
			a.beat("a", "active [0] standby []", owns([]int32{0, 1}, nil))
			continue
		}
		a.now += 30_000
		a.shard.Advance(a.now)
		a.beat("a", "UNKNOWN_MEMBER_ID")
		a.beat("b", "active [0 1] standby []")
	}
}

// After a restart of the whole application, only the reported offsets say where the state is
// (KAFKA-20719). The first assignment waits for them.
func TestStreamsInitialDelayAndOffsets(t *testing.T) {
	a := newApplication(t, 2, StreamsSettings{InitialDelayMs: 3000})
	has := func(partition int32) streamsEdit {
		return func(r *streamsRequest) {
			r.TaskOffsets = []taskOffset{{SubtopologyID: "0", Partition: partition, Offset: 5}}
		}
	}
	a.beat("a", "active [] standby [], status 5", has(1))
	a.now += 1000
	a.beat("b", "active [] standby [], status 5", has(0))
	if a.last.HeartbeatIntervalMs != 2000 {
		t.Errorf("the next heartbeat is due in %d ms, and the delay ends in 2000", a.last.HeartbeatIntervalMs)
	}
	a.now += 2000
	a.beat("a", "active [1] standby []")
	a.beat("b", "active [0] standby []")
}

func TestStreamsShutdown(t *testing.T) {
	a := newApplication(t, 1, StreamsSettings{})
	static := func(r *streamsRequest) { r.InstanceID = wire.Str("i") }
	a.beat("a", "active [0] standby []", static)
	a.beat("b", "active [] standby []")
	fatal := func(r *streamsRequest) { r.ShutdownApplication = true }
	a.beat("x", "UNKNOWN_MEMBER_ID", fatal, withEpoch(leaveEpoch), func(r *streamsRequest) { r.Topology = nil })
	a.beat("a", "")
	a.beat("b", "", fatal, withEpoch(leaveEpoch)) // KAFKA-19190
	a.beat("a", "status 4")
	a.beat("a", "", static, withEpoch(awayEpoch))
	a.beat("again", "active [0] standby []", static)
}

func TestStreamsLostResponseAfterAFailover(t *testing.T) {
	a := newApplication(t, 2, StreamsSettings{})
	a.beat("a", "active [0 1] standby []")
	a.beat("a", "", owns([]int32{0, 1}, nil))
	a.beat("b", "active [] standby []")
	a.beat("a", "active [0] standby []") // lost
	a.failOver(a.shard.TakeRecords())
	a.beat("a", "active [0] standby []", owns([]int32{0, 1}, nil))
}

// A failover may keep any first records of a join.
func TestStreamsJoinThatIsCutShort(t *testing.T) {
	a := newApplication(t, 1, StreamsSettings{})
	a.beat("a", "active [0] standby []")
	log := a.shard.TakeRecords()
	for n := range log {
		a.failOver(log[:n])
		a.shard.DescribeStreamsGroup("g", new(wire.StreamsGroupDescribeResponseGroup))
		clear(a.epochs)
		a.beat("a", "active [0] standby []")
	}
}

func TestStreamsSourceIsCreatedAnew(t *testing.T) {
	a := newApplication(t, 2, StreamsSettings{})
	a.beat("a", "active [0 1] standby []")
	a.createTopic("in", 1)
	a.createTopic("log", 1)
	a.beat("a", "active [0] standby []", owns([]int32{0, 1}, nil)) // Kafka would end the application
	a.beat("a", "", owns([]int32{0}, nil))
	a.createTopic("in", 0)
	a.beat("a", "active [] standby [], status 1")
	if l, _ := a.shard.Lookup("g"); l.State != NotReady || a.last.HeartbeatIntervalMs != 5000 {
		t.Errorf("the group is %v, and the application waits twice %d ms for its source", l.State, a.last.HeartbeatIntervalMs)
	}
}

// A client keeps its endpoints until their version changes, also across a failover.
func TestStreamsEndpoints(t *testing.T) {
	a := newApplication(t, 1, StreamsSettings{})
	a.beat("a", "active [0] standby []", func(r *streamsRequest) {
		r.UserEndpoint = &wire.StreamsGroupHeartbeatRequestEndpoint{Host: "h", Port: 1}
	})
	a.beat("b", "active [] standby []")
	if got := fmt.Sprint(a.last.PartitionsByUserEndpoint); got != "[{{h 1} [{in [0]}] []}]" {
		t.Errorf("the endpoints are %s", got)
	}
	version := a.last.EndpointInformationEpoch
	knows := func(r *streamsRequest) { r.EndpointInformationEpoch = version }
	a.failOver(a.shard.TakeRecords())
	a.beat("b", "", knows)
	if a.last.PartitionsByUserEndpoint != nil {
		t.Error("unchanged endpoints are sent again")
	}
	a.beat("a", "", withEpoch(leaveEpoch))
	a.beat("b", "active [0] standby []", knows)
	if a.last.PartitionsByUserEndpoint == nil || len(a.last.PartitionsByUserEndpoint) > 0 {
		t.Errorf("the endpoints without their member are %v", a.last.PartitionsByUserEndpoint)
	}
}

func TestStreamsCommitWithAnOldEpoch(t *testing.T) {
	a := newApplication(t, 2, StreamsSettings{Standbys: 1})
	a.beat("a", "active [0 1] standby []")
	a.beat("a", "", owns([]int32{0, 1}, nil))
	old := a.epochs["a"]
	a.beat("b", "active [] standby [0]")
	a.beat("a", "active [0] standby [1]")
	a.beat("a", "", owns([]int32{0}, []int32{1}))
	for partition, want := range []wire.Code{wire.None, wire.IllegalGeneration} {
		r := &CommitRequest{Group: "g", Member: "a", Generation: old, RetentionMs: -1, Producer: &Producer{ID: 1},
			Topics: []CommitTopic{{Name: "in", Partitions: []CommitPartition{{Partition: int32(partition)}}}}}
		if got := a.shard.Commit(a.now, r); got != want {
			t.Errorf("partition %d: %v, want %v", partition, got, want)
		}
	}
}

func TestStreamsLimits(t *testing.T) {
	a := newApplication(t, 1, StreamsSettings{})
	a.beat("a", "STREAMS_INVALID_TOPOLOGY", func(r *streamsRequest) {
		for i := range 5000 {
			r.Topology.Subtopologies[0].RepartitionSinkTopics = append(r.Topology.Subtopologies[0].RepartitionSinkTopics, fmt.Sprintf("%0240d", i))
		}
	})
	if _, exists := a.shard.Lookup("g"); exists {
		t.Error("a refused join has created the group")
	}
	// Offsets that do not fit are left out.
	memory := a.shard.options.Members
	memory.Max = 1 << 20
	a.beat("a", "active [0] standby []", func(r *streamsRequest) { r.TaskOffsets = make([]taskOffset, 100_000) })
	if memory.Used() > memory.Max {
		t.Errorf("the group takes %d bytes", memory.Used())
	}
}

func TestStreamsIdleHeartbeatAllocatesNothing(t *testing.T) {
	a := newApplication(t, 2, StreamsSettings{})
	a.beat("a", "active [0 1] standby []")
	a.shard.TakeRecords()
	c, r := &Client{ID: "c", Host: "/h"}, &streamsRequest{GroupID: "g", MemberID: "a", MemberEpoch: a.epochs["a"], RebalanceTimeoutMs: -1}
	if n := testing.AllocsPerRun(100, func() { a.shard.StreamsHeartbeat(a.now, c, r, &a.last) }); n > 0 || a.last.ErrorCode != wire.None || a.shard.TakeRecords() != nil {
		t.Errorf("%v allocations, and the code %v", n, a.last.ErrorCode)
	}
}
