package share

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unsafe"

	"github.com/millrace/millrace/internal/base/budget"
	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/wire"
)

// Options are the settings of a shard.
type Options struct {
	// UpdatesPerSnapshot is the number of changes of a state after which it is written as a whole.
	UpdatesPerSnapshot int
	// CheckpointBytes is the least growth of the log between two checkpoints. 0: 8 MiB.
	CheckpointBytes int
	// Memory limits the states of all shards that share it. nil: 256 MiB. Above the limit new
	// states are refused, and existing ones may grow by another quarter.
	Memory *Memory
	// Exists reports whether the cluster has a partition. It is required.
	Exists func(TopicPartition) bool
	// Wall returns ms since 1970, for the records. It is required.
	Wall func() int64
}

// Memory limits the memory of all shards that share it. The sizes are estimates.
type Memory struct {
	Max   int
	usage budget.Usage
}

// Used returns the bytes of the active shards. Only they count for the limit.
func (m *Memory) Used() int { return int(m.usage.Active.Load()) }

// Copies returns the bytes of shards that are only replayed so far.
func (m *Memory) Copies() int { return int(m.usage.Standby.Load()) }

// Shard has the states of the share partitions that belong to one partition of __share_group_state.
// After each call, TakeRecords returns the records to append there. The caller holds each result
// back until these records are durable. If they cannot become durable, the caller drops the shard
// and replays the partition into a new one.
//
// The topic is not compacted. A checkpoint writes all states again, and the caller then deletes the
// earlier records. One goroutine at a time may call a Shard.
type Shard struct {
	options Options
	states  map[Key]*entry
	topics  map[wire.UUID]int // number of states by topic
	records []Record
	account budget.Account
	logged  int // bytes of the records since the last checkpoint
}

// entry is the state of one share partition.
type entry struct {
	State
	snapshotEpoch int32
	created       int64 // ms since 1970
	updates       int   // number of updates since the last snapshot
	// withinEpoch means that no offset of the state lies behind the end of its leader epoch. That
	// holds after the write of a leader. It need not hold for a start that an operator has set, nor
	// for a state from Kafka, whose leaders may write with an older epoch.
	withinEpoch bool
}

const (
	stateOverhead = 256 // bytes of an entry and its place in the map
	rangeBytes    = int(unsafe.Sizeof(Range{}))
	// maxRanges limits a state to one record of 1 MB. No window of a Partition has as many ranges.
	maxRanges = maxWindow * 3 / 2
)

// NewShard returns an empty shard. Replay feeds it the records of its partition, and Loaded makes
// it active.
func NewShard(o Options) *Shard {
	if o.Memory == nil {
		o.Memory = &Memory{Max: 256 << 20}
	}
	o.CheckpointBytes = cmp.Or(o.CheckpointBytes, 8<<20)
	return &Shard{options: o, states: map[Key]*entry{}, topics: map[wire.UUID]int{}, account: budget.NewAccount(&o.Memory.usage, &o.Memory.Max)}
}

// Loaded makes the shard active. It removes the states of topics whose deletion it has missed.
func (s *Shard) Loaded() {
	s.account.Activate()
	s.removeIf(func(k Key) bool { return !s.options.Exists(k.TopicPartition) })
}

// Release returns the memory of the shard to the shared limit. Do not use the shard afterwards.
func (s *Shard) Release() { s.account.Release() }

// Bytes returns the memory of the shard's states.
func (s *Shard) Bytes() int { return s.account.Bytes() }

// TakeRecords returns the records that were emitted since the last call. The caller owns them.
func (s *Shard) TakeRecords() []Record {
	rs := s.records
	s.records = nil
	return rs
}

// Op is a request to the share coordinator.
type Op uint8

// The requests, in the order of Kafka's API keys 83 to 87.
const (
	OpInitialize Op = iota // replaces an older state by an empty one with StateEpoch and Start
	OpRead                 // returns the state to the leader of LeaderEpoch, and fences older leaders
	OpWrite                // merges a change into the state
	OpDelete               // removes the state, if there is one
	OpSummarize            // returns the state without its ranges
)

// The messages are Kafka's, except for the last two.
var (
	errNegativePartition   = &Error{wire.InvalidRequest, "The partition id cannot be a negative number."}
	errNegativeLeaderEpoch = &Error{wire.InvalidRequest, "The leader epoch cannot be a negative number."}
	errNegativeStateEpoch  = &Error{wire.InvalidRequest, "The state epoch cannot be a negative number."}
	errReadUninitialized   = &Error{wire.InvalidRequest, "Read operation on uninitialized share partition not allowed."}
	errWriteUninitialized  = &Error{wire.InvalidRequest, "Write operation on uninitialized share partition not allowed."}
	errTooManyRanges       = &Error{wire.InvalidRequest, "The state of the share partition does not fit into a record of 1 MB."}
	errNoMemory            = &Error{wire.CoordinatorNotAvailable, capacity.ShareStatesFull}
)

func refusal(code wire.Code) *Error { return &Error{code, code.Message()} }

// Do decides a request. arg has the fields that the comment of op names. The caller must not
// change the ranges of the result.
func (s *Shard) Do(op Op, k Key, arg *State) (State, *Error) {
	e := s.states[k]
	if err := s.check(op, k, e, arg); err != nil {
		return State{}, err
	}
	switch {
	case op == OpInitialize:
		return State{}, s.initialize(k, e, arg)
	case op == OpWrite:
		if epoch, end, ok := arg.asTruncation(); ok {
			if e.withinEpoch && e.LeaderEpoch == epoch {
				s.truncate(k, e, end, arg.LeaderEpoch)
			}
			return State{}, nil
		}
		change := State{LeaderEpoch: e.LeaderEpoch, Start: arg.Start, Complete: arg.Complete, Ranges: arg.Ranges}
		return State{}, s.write(k, e, change, arg.LeaderEpoch == e.LeaderEpoch)
	case op == OpRead:
		if arg.LeaderEpoch > e.LeaderEpoch {
			_ = s.write(k, e, State{LeaderEpoch: arg.LeaderEpoch, Start: e.Start, Complete: e.Complete}, e.withinEpoch) // the state does not grow
		}
		return e.State, nil
	case e == nil:
		return State{Start: NoOffset, Complete: -1}, nil
	case op == OpDelete:
		s.remove(k)
		return State{}, nil
	}
	summary := e.State
	summary.Ranges = nil
	return summary, nil
}

// check returns the reason why a request is refused, in Kafka's order.
func (s *Shard) check(op Op, k Key, e *entry, arg *State) *Error {
	ofLeader, setsState := op == OpRead || op == OpWrite, op == OpInitialize || op == OpWrite
	switch {
	case k.Index < 0:
		return errNegativePartition
	case ofLeader && arg.LeaderEpoch < 0:
		return errNegativeLeaderEpoch
	case setsState && arg.StateEpoch < 0:
		return errNegativeStateEpoch
	case op == OpRead && e == nil:
		return errReadUninitialized
	case op == OpWrite && e == nil:
		return errWriteUninitialized
	case ofLeader && arg.LeaderEpoch < e.LeaderEpoch:
		return refusal(wire.FencedLeaderEpoch)
	case setsState && e != nil && arg.StateEpoch < e.StateEpoch:
		return refusal(wire.FencedStateEpoch)
	case !s.options.Exists(k.TopicPartition):
		return refusal(wire.UnknownTopicOrPartition)
	}
	return nil
}

func (s *Shard) initialize(k Key, old *entry, arg *State) *Error {
	// The group coordinator uses a state epoch once, and the work of a group only raises its start.
	// So this request is a repetition, and the group may have worked since.
	if old != nil && old.StateEpoch == arg.StateEpoch && arg.Start <= old.Start {
		return nil
	}
	e := &entry{State: State{StateEpoch: arg.StateEpoch, Start: max(arg.Start, NoOffset)}, created: s.options.Wall()}
	if e.Start == NoOffset {
		e.Complete = -1
	}
	switch {
	case old != nil:
		e.snapshotEpoch = old.snapshotEpoch + 1
	case !s.account.FitsNew(stateOverhead + len(k.Group)):
		return errNoMemory
	}
	s.put(k, e)
	s.emitSnapshot(k, e)
	return nil
}

func (s *Shard) write(k Key, e *entry, change State, withinEpoch bool) *Error {
	var acquired []Range
	acquired, change.Ranges = cutAcquired(change.Ranges)
	next := e.merged(&change)
	if len(acquired) > 0 {
		next.Ranges = takeBack(next.Ranges, acquired)
	}
	switch grown := len(next.Ranges) - len(e.Ranges); {
	case grown > 0 && len(next.Ranges) > maxRanges:
		return errTooManyRanges
	case !s.account.FitsGrowth(grown * rangeBytes):
		return errNoMemory
	}
	s.update(e, next)
	e.withinEpoch = withinEpoch
	if e.updates > s.options.UpdatesPerSnapshot || len(acquired) > 0 { // an update cannot lower a count
		e.snapshotEpoch++
		s.emitSnapshot(k, e)
		return nil
	}
	change.Start = next.Start
	change.Complete = next.Complete
	change.Ranges = Merge(nil, change.Ranges, next.Start)
	s.emit(updateRecord(k, e, &change))
	return nil
}

// merged returns the state after a change. The start never goes back.
func (e *entry) merged(change *State) State {
	next := e.State
	switch {
	case change.Start > e.Start:
		next.Start, next.Complete = change.Start, change.Complete
	case change.Start == e.Start:
		next.Complete = max(e.Complete, change.Complete)
	}
	next.LeaderEpoch, next.Ranges = max(e.LeaderEpoch, change.LeaderEpoch), Merge(e.Ranges, change.Ranges, next.Start)
	return next
}

func (s *Shard) update(e *entry, next State) {
	s.account.Charge((len(next.Ranges) - len(e.Ranges)) * rangeBytes)
	e.State = next
	e.updates++
}

// put sets the entry of a key. nil removes it.
func (s *Shard) put(k Key, e *entry) {
	if old := s.states[k]; old != nil {
		s.account.Charge(-old.bytes(k))
		delete(s.states, k)
		s.topics[k.Topic]--
	}
	if e != nil {
		k.Group = strings.Clone(k.Group)
		s.account.Charge(e.bytes(k))
		s.states[k] = e
		s.topics[k.Topic]++
	}
	if s.topics[k.Topic] == 0 {
		delete(s.topics, k.Topic)
	}
}

func (e *entry) bytes(k Key) int { return stateOverhead + len(k.Group) + len(e.Ranges)*rangeBytes }

func (s *Shard) remove(k Key) {
	s.put(k, nil)
	s.emit(tombstone(k))
}

func (s *Shard) removeIf(gone func(Key) bool) {
	var keys []Key
	for k := range s.states {
		if gone(k) {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, Key.compare)
	for _, k := range keys {
		s.remove(k)
	}
}

// TopicRemoved removes the states of a deleted topic.
func (s *Shard) TopicRemoved(topic wire.UUID) {
	if s.topics[topic] > 0 {
		s.removeIf(func(k Key) bool { return k.Topic == topic })
	}
}

// Checkpoint writes all states again if the log has grown to several times their size, and reports
// that. When these records are durable, the log needs none of the earlier ones.
func (s *Shard) Checkpoint() bool {
	if s.logged < s.options.CheckpointBytes+4*s.account.Bytes() {
		return false
	}
	for _, k := range slices.SortedFunc(maps.Keys(s.states), Key.compare) {
		e := s.states[k]
		e.snapshotEpoch++
		s.emitSnapshot(k, e)
	}
	s.logged = 0
	return true
}

func (s *Shard) emitSnapshot(k Key, e *entry) {
	e.updates = 0
	s.emit(snapshotRecord(k, e, s.options.Wall()))
}

func (s *Shard) emit(r Record) {
	s.records = append(s.records, r)
	s.logged += r.bytes()
}

// Replay applies a record of the partition, in the order of the log. It skips unknown types. A
// record that cannot be read is an error and changes nothing.
func (s *Shard) Replay(key, value []byte) error {
	r := Record{key, value}
	s.logged += r.bytes()
	d, err := r.decode()
	if err != nil {
		return err
	}
	switch old := s.states[d.key]; {
	case !d.known:
	case d.snapshot:
		s.put(d.key, d.entry)
	// An update without a state is older than a checkpoint, whose snapshot follows.
	case old != nil && d.entry != nil:
		s.update(old, old.merged(&d.entry.State))
		old.withinEpoch = d.entry.withinEpoch
	}
	return nil
}
