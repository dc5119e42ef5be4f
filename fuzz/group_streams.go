package fuzz

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// streamsWorld is a coordinator with one streams group, its topics and its log.
type streamsWorld struct {
	t        T
	s        *group.Shard
	memory   group.Memory
	image    *meta.Image
	topics   byte // number of topics that were ever created
	standbys int
	log      []group.Record
	now      int64
	threads  [6]streamThread
	ids      int
}

// streamThread is a client that follows the protocol. It runs while it has an id.
type streamThread struct {
	id, process  string
	epoch        int32
	owned, told  [2][]wire.StreamsGroupHeartbeatResponseTaskIDs // active and standby tasks
	mustTellOwns bool
}

func newStreamsWorld(t T) *streamsWorld {
	w := &streamsWorld{t: t, image: meta.Empty(), now: 1_000_000, memory: group.Memory{Max: 64 << 20}}
	w.load()
	return w
}

// load replays the last record of each key into a new coordinator, which must get the same state.
func (w *streamsWorld) load() {
	before := ""
	if w.s != nil {
		w.log, before = append(w.log, w.s.TakeRecords()...), w.s.String()
		w.s.Release()
	}
	w.s = group.New(group.Options{Members: &w.memory, Image: func() *meta.Image { return w.image }, Settings: func(group.Kind, string) group.Settings {
		return group.Settings{Streams: group.StreamsSettings{Standbys: w.standbys, InitialDelayMs: 100}}
	}})
	last := map[string]int{}
	for i, r := range w.log {
		last[string(r.Key)] = i
	}
	var rest []group.Record
	for i, r := range w.log {
		if last[string(r.Key)] == i && r.Value != nil {
			rest = append(rest, r)
			if err := w.s.Replay(r.Key, r.Value); err != nil {
				w.t.Fatalf("%s: %v", r, err)
			}
		}
	}
	w.log = rest
	if w.s.String() != before {
		w.t.Fatalf("a new coordinator has\n%snot\n%s", w.s, before)
	}
	w.s.Loaded(w.now)
}

func (w *streamsWorld) apply(rs ...meta.Record) {
	im, err := w.image.Apply(rs, w.image.Index()+1)
	if err != nil {
		w.t.Fatal(err)
	}
	w.image = im
}

// setTopic deletes a topic, and creates it again if it shall have partitions.
func (w *streamsWorld) setTopic(name string, partitions int32) {
	if t := w.image.TopicByName(name); t != nil {
		w.apply(meta.RemoveTopicRecord{ID: t.ID})
	}
	if partitions == 0 {
		return
	}
	w.topics++
	id := wire.UUID{1, w.topics, byte(w.image.Index()), byte(w.image.Index() >> 8)}
	rs := []meta.Record{meta.TopicRecord{Name: name, ID: id}}
	for p := range partitions {
		rs = append(rs, meta.PartitionRecord{TopicID: id, Number: p, Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}})
	}
	w.apply(rs...)
}

// heartbeat decides a request, and creates the first few missing topics.
func (w *streamsWorld) heartbeat(r *wire.StreamsGroupHeartbeatRequest) (resp wire.StreamsGroupHeartbeatResponse) {
	resp.Default()
	if refusal := group.CheckStreamsHeartbeat(r, func(string) bool { return true }); refusal.Code != wire.None {
		resp.ErrorCode = refusal.Code
		return resp
	}
	missing := w.s.StreamsHeartbeat(w.now, &group.Client{ID: "c", Host: "/h"}, r, &resp)
	for _, t := range missing[:min(len(missing), 8)] {
		if t.Partitions < 1 {
			w.t.Fatalf("%s shall get %d partitions", t.Name, t.Partitions)
		}
		w.setTopic(t.Name, min(t.Partitions, 16))
	}
	return resp
}

// countingTopology repartitions the topic in, and keeps a store.
func countingTopology() *wire.StreamsGroupHeartbeatRequestTopology {
	return &wire.StreamsGroupHeartbeatRequestTopology{Subtopologies: []wire.StreamsGroupHeartbeatRequestSubtopology{
		{SubtopologyID: "0", SourceTopics: []string{"in"}, RepartitionSinkTopics: []string{"r"}},
		{SubtopologyID: "1", RepartitionSourceTopics: []wire.StreamsGroupHeartbeatRequestTopicInfo{{Name: "r"}},
			StateChangelogTopics: []wire.StreamsGroupHeartbeatRequestTopicInfo{{Name: "log"}},
			CopartitionGroups:    []wire.StreamsGroupHeartbeatRequestCopartitionGroup{{RepartitionSourceTopics: []int16{0}}}},
	}}
}

// beat sends the next heartbeat of a running thread. With lost, the response does not arrive.
func (w *streamsWorld) beat(c *streamThread, lost bool) {
	if c.id == "" {
		return
	}
	r := &wire.StreamsGroupHeartbeatRequest{GroupID: "g", MemberID: c.id, MemberEpoch: c.epoch, RebalanceTimeoutMs: -1}
	if c.epoch == 0 {
		r.RebalanceTimeoutMs = 1 << 30
		r.ProcessID = wire.Str(c.process)
		r.Topology = countingTopology()
		r.UserEndpoint = &wire.StreamsGroupHeartbeatRequestEndpoint{Host: c.process}
	}
	if c.epoch == 0 || c.mustTellOwns {
		w.take(c)
		var lists [3][]wire.StreamsGroupHeartbeatRequestTaskIDs
		for role := range lists {
			lists[role] = []wire.StreamsGroupHeartbeatRequestTaskIDs{}
		}
		for role, tasks := range c.owned {
			for _, t := range tasks {
				lists[role] = append(lists[role], wire.StreamsGroupHeartbeatRequestTaskIDs(t))
				r.TaskOffsets = append(r.TaskOffsets,
					wire.StreamsGroupHeartbeatRequestTaskOffset{SubtopologyID: t.SubtopologyID, Partition: t.Partitions[0], Offset: w.now})
			}
		}
		r.ActiveTasks = lists[0]
		r.StandbyTasks = lists[1]
		r.WarmupTasks = lists[2]
	}
	switch resp := w.heartbeat(r); {
	case lost:
		c.mustTellOwns = true
	case resp.ErrorCode == wire.FencedMemberEpoch:
		*c = streamThread{id: c.id, process: c.process}
	case resp.ErrorCode != wire.None:
		w.t.Fatalf("%s gets %v: %s\n%s", c.id, resp.ErrorCode, resp.ErrorMessage, w.s)
	default:
		c.epoch, c.mustTellOwns = resp.MemberEpoch, false
		if resp.ActiveTasks != nil {
			c.told[0], c.told[1] = resp.ActiveTasks, resp.StandbyTasks
		}
	}
}

// take lets a thread use its last assignment. It returns the numbers of active and standby tasks of
// all threads.
func (w *streamsWorld) take(c *streamThread) (copies [2]int) {
	c.mustTellOwns = c.mustTellOwns || fmt.Sprint(c.owned) != fmt.Sprint(c.told)
	c.owned = c.told
	type place struct {
		process, subtopology string // process is empty for the active copy
		partition            int32
	}
	used := map[place]bool{}
	for _, c := range w.threads {
		for role, tasks := range c.owned {
			for _, t := range tasks {
				for _, p := range t.Partitions {
					for _, process := range []string{c.process, ""}[:2-role] {
						if used[place{process, t.SubtopologyID, p}] {
							w.t.Fatalf("the task %s_%d runs twice: %+v\n%s", t.SubtopologyID, p, w.threads, w.s)
						}
						used[place{process, t.SubtopologyID, p}] = true
					}
					copies[role]++
				}
			}
		}
	}
	return copies
}

// pass lets time go by, and each running thread send a heartbeat.
func (w *streamsWorld) pass(ms int64) {
	w.now += ms
	w.s.Advance(w.now)
	for i := range w.threads {
		w.beat(&w.threads[i], false)
	}
}

// resize creates the source again, as a reset of the application would.
func (w *streamsWorld) resize(partitions int32) {
	w.setTopic("r", 0)
	w.setTopic("log", 0)
	w.setTopic("in", partitions)
}

func (w *streamsWorld) step(operation, n int) {
	c := &w.threads[n%len(w.threads)]
	switch operation % 16 {
	case 0, 1:
		if c.id == "" {
			w.ids++
			*c = streamThread{id: fmt.Sprint("m", w.ids), process: fmt.Sprint("p", n/len(w.threads)%3)}
		}
		w.beat(c, false)
	case 2, 3, 4, 5:
		w.beat(c, false)
	case 6, 7, 8:
		w.take(c)
	case 9:
		w.beat(c, true)
	case 10:
		if n >= 128 && c.id != "" { // otherwise it is killed
			w.heartbeat(&wire.StreamsGroupHeartbeatRequest{GroupID: "g", MemberID: c.id, MemberEpoch: -1})
		}
		*c = streamThread{}
	case 11, 12:
		w.pass(int64(n) * 100)
	case 13:
		w.load()
		for i := range w.threads {
			w.threads[i].mustTellOwns = true // its request to the old coordinator has failed
		}
	case 14:
		w.standbys = n % 3
		w.apply(meta.FeatureLevelRecord{Name: "any", Level: 1}) // the settings are read for each new image
	case 15:
		if n%4 == 0 {
			w.resize(int32(n / 4 % 6))
		}
	}
}

// end removes the group, which must give all its memory back.
func (w *streamsWorld) end(groupID string) {
	w.load()
	w.now += 1 << 32
	w.s.Advance(w.now)
	w.s.Delete(w.now, groupID)
	if w.memory.Taken() != 0 {
		w.t.Fatalf("%d bytes are left of\n%s", w.memory.Taken(), w.s)
	}
	w.load()
	if len(w.log) > 0 {
		w.t.Fatalf("the record %s is left", w.log[0])
	}
}

// StreamsGroup lets threads join, leave and fail while topics and the coordinator change. No task may
// be active twice, or exist twice in a process. In the end each task must have all its copies.
func StreamsGroup(t T, operations []byte) {
	w := newStreamsWorld(t)
	w.resize(4)
	for pair := range slices.Chunk(operations[:min(len(operations), 600)], 2) {
		w.step(int(pair[0]), int(pair[len(pair)-1]))
	}
	w.resize(5)
	w.step(0, 0)
	var copies [2]int
	for range 16 {
		w.pass(10_000)
		for i := range w.threads {
			copies = w.take(&w.threads[i])
		}
	}
	processes := map[string]bool{"": true}
	for _, c := range w.threads {
		processes[c.process] = true
	}
	want := [2]int{10, 5 * min(w.standbys, len(processes)-2)}
	if l, _ := w.s.Lookup("g"); copies != want || l.State != group.Stable {
		t.Fatalf("the threads have %v active and standby tasks, not %v:\n%s", copies, want, w.s)
	}
	w.end("g")
}

// StreamsTopology joins a group with any request. A topology that is accepted must lead to topics
// with partitions, be described, and survive a failover.
func StreamsTopology(t T, body []byte) {
	defer budget(t, 64*len(body), 4<<20)()
	var r wire.StreamsGroupHeartbeatRequest
	if r.Decode(1, body) != nil {
		return
	}
	w := newStreamsWorld(t)
	w.setTopic("in", 3)
	w.setTopic("other", 2)
	for range 3 {
		w.heartbeat(&r)
		w.now += 1000
	}
	var d wire.StreamsGroupDescribeResponseGroup
	w.s.DescribeStreamsGroup(r.GroupID, &d)
	w.end(r.GroupID)
}
