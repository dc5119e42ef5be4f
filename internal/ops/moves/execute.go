package moves

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/copywatch"
	"github.com/millrace/millrace/internal/ops/diskmove"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/internal/ops/throttle"
)

// A plan is carried out in waves. Few copies at a time catch up with the producers under a low
// throttle, and an interruption discards little. A node always takes at least one replica in a wave.
const (
	wavePartitions   = 500
	waveNodeReplicas = 64
	waveNodeBytes    = 2 << 30
)

// changedAfter is the time after which other replicas than the expected ones are believed. Until then
// the response may come from a broker that lags behind the controller.
const changedAfter = 5 * time.Second

// executor carries out plans. It keeps no state that the cluster does not have, so the next command
// can continue after this one was killed.
type executor struct {
	cl       *client.Cluster
	throttle *throttle.Throttle
	limited  bool  // the copies are throttled
	rate     int64 // bytes a second; 0 keeps the rate of the throttle in force

	isDemoted func(node int32) bool // the controller elects no such node

	report  progress.Func
	counter *progress.Counter
	places  map[copywatch.ReplicaName]string // the planned directories of new replicas
	// The moves that may be in progress. A failure cancels them.
	pending      []Move
	pendingDisks []diskmove.Move
}

// run carries out a plan. After a failure or an interruption it cancels the moves in progress. In each
// case it removes the throttle.
func (e *executor) run(ctx context.Context, p *Plan) error {
	e.counter, e.places = progress.NewCounter(e.report, p.Copies, p.Bytes), placesOf(p.DiskMoves)
	err := e.steps(ctx, p)
	e.counter.End()
	after := context.WithoutCancel(ctx)
	if err != nil && len(e.pending)+len(e.pendingDisks) > 0 {
		e.report.Tell("cancelling %s in progress", text.Counted(len(e.pending)+len(e.pendingDisks), "move"))
		if failed := cancelAll(after, e.cl, e.pending, e.pendingDisks, e.report); failed != nil {
			return stillInForce(err, "moves are still in progress", failed)
		}
	}
	if failed := retry.Do(after, e.cl, e.throttle.Remove); failed != nil {
		return stillInForce(err, "the throttle is still set", failed)
	}
	if err == nil {
		return nil
	}
	return problem.WithRemedy(err, "completed moves stay, no throttle is left, and the same command continues")
}

// stillInForce returns the error of a command that could not clean up. cause may be nil.
func stillInForce(cause error, what string, failed error) error {
	f := *problem.Explain(failed)
	f.Message = what + ": " + f.Message
	if cause != nil {
		f.Message = problem.Explain(cause).Message + ", and " + f.Message
	}
	f.Remedy = "when millrace cluster health finds a controller, run the same command to continue, or add --cancel"
	return &f
}

func (e *executor) steps(ctx context.Context, p *Plan) error {
	if err := cancelAll(ctx, e.cl, p.Reverted, nil, e.report); err != nil {
		return err
	}
	e.pending = slices.Clone(p.Continued)
	if err := e.limit(ctx, e.pending, nil); err != nil {
		return err
	}
	if err := e.await(ctx); err != nil {
		return err
	}
	arrivals := map[client.PartitionName][]diskmove.Move{}
	for _, m := range p.DiskMoves {
		if m.From == "" {
			arrivals[m.PartitionName] = append(arrivals[m.PartitionName], m)
		}
	}
	for rest := p.Moves; len(rest) > 0; {
		var wave []Move
		wave, rest = nextWave(rest)
		if err := e.start(ctx, wave, arrivals); err != nil {
			return err
		}
		if err := e.await(ctx); err != nil {
			return err
		}
		// Without elections after each wave, the leaders would stay uneven until the end of a long plan.
		if err := e.electPreferred(ctx, namesOf(wave)); err != nil {
			return err
		}
	}
	for wave := range slices.Chunk(p.DiskMoves, wavePartitions) {
		err := e.limit(ctx, nil, wave)
		if err == nil {
			e.pendingDisks, err = diskmove.Carry(ctx, e.cl, wave, e.newWatch(), e.counter)
		}
		if err != nil {
			return err
		}
	}
	return e.electPreferred(ctx, p.preferred)
}

// nextWave takes the moves that run together.
func nextWave(moves []Move) (wave, rest []Move) {
	incoming := map[int32]NodeLoad{}
	for i, m := range moves {
		if len(wave) == wavePartitions {
			return wave, append(rest, moves[i:]...)
		}
		added := m.Added()
		if slices.ContainsFunc(added, func(id int32) bool {
			in := incoming[id]
			return in.Replicas == waveNodeReplicas || (in.Replicas > 0 && in.Bytes+m.Size > waveNodeBytes)
		}) {
			rest = append(rest, m)
			continue
		}
		for _, id := range added {
			incoming[id] = NodeLoad{Replicas: incoming[id].Replicas + 1, Bytes: incoming[id].Bytes + m.Size}
		}
		wave = append(wave, m)
	}
	return wave, rest
}

func namesOf(moves []Move) (names []client.PartitionName) {
	for _, m := range moves {
		names = append(names, m.PartitionName)
	}
	return names
}

// limit puts the throttle on the given moves.
func (e *executor) limit(ctx context.Context, moves []Move, disks []diskmove.Move) error {
	if !e.limited {
		return retry.Do(ctx, e.cl, e.throttle.Remove)
	}
	topics := throttledReplicas(moves)
	for _, m := range disks {
		topics[m.Topic] = throttle.Replicas{} // the rate between disks needs no list
	}
	if len(topics) == 0 {
		return nil
	}
	return retry.Do(ctx, e.cl, func(ctx context.Context) error { return e.throttle.Set(ctx, e.rate, topics) })
}

func throttledReplicas(moves []Move) map[string]throttle.Replicas {
	topics := map[string]throttle.Replicas{}
	for _, m := range moves {
		if len(m.Added()) == 0 {
			continue
		}
		t := topics[m.Topic]
		for _, id := range m.From {
			t.Sources = append(t.Sources, fmt.Sprintf("%d:%d", m.Partition, id))
		}
		for _, id := range m.Added() {
			t.Targets = append(t.Targets, fmt.Sprintf("%d:%d", m.Partition, id))
		}
		topics[m.Topic] = t
	}
	return topics
}

// start begins a wave, unless another client has changed one of its partitions since the plan.
func (e *executor) start(ctx context.Context, wave []Move, arrivals map[client.PartitionName][]diskmove.Move) error {
	begin := time.Now()
	if err := retry.Do(ctx, e.cl, func(ctx context.Context) error {
		states, err := statesOf(ctx, e.cl.Newest(ctx), namesOf(wave))
		for _, m := range wave {
			// A cancelled move may leave the replicas in another order.
			if is := states[m.PartitionName]; err == nil && is != nil && (len(is.Replicas) != len(m.From) || len(without(is.Replicas, m.From...)) > 0) {
				err = changedByOther(m, is.Replicas)
				if time.Since(begin) < changedAfter {
					return errors.New(err.Error()) // not final yet
				}
			}
		}
		return err
	}); err != nil {
		return err
	}
	// The replicas may have grown since the plan, and so may the other data on the disks.
	if err := copywatch.Measure(ctx, e.cl, transfersOf(wave, e.places)).Failure(); err != nil {
		return err
	}
	if err := e.limit(ctx, wave, nil); err != nil {
		return err
	}
	var places []diskmove.Move
	for _, m := range wave {
		places = append(places, arrivals[m.PartitionName]...)
	}
	for id, moves := range diskmove.ByBroker(places) {
		_ = diskmove.Request(ctx, e.cl, id, moves) // only a wish: diskmove.Carry corrects the directory later
	}
	e.pending = wave
	return retry.Do(ctx, e.cl, func(ctx context.Context) error { return reassign(ctx, e.cl, wave, false) })
}

func changedByOther(m Move, replicas []int32) error {
	return problem.New(problem.Failed, "changed", fmt.Sprintf("another client has cancelled or changed the move of %s to %s: its replicas are %s",
		m.PartitionName, text.JoinNumbers(m.To), text.JoinNumbers(replicas)), "")
}

// reassign starts or cancels moves. It ignores deleted topics, and the cancellation of a move that has
// ended. The controller refuses another number of replicas, in case the plan is outdated (KIP-860).
func reassign(ctx context.Context, cl *client.Cluster, moves []Move, cancel bool) error {
	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	request.TimeoutMillis, request.AllowReplicationFactorChange = int32(cl.Timeout.Milliseconds()), false
	for _, m := range moves {
		if n := len(request.Topics); n == 0 || request.Topics[n-1].Topic != m.Topic {
			request.Topics = append(request.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: m.Topic})
		}
		one := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: m.Partition}
		if !cancel {
			one.Replicas = m.To
		}
		t := &request.Topics[len(request.Topics)-1]
		t.Partitions = append(t.Partitions, one)
	}
	response, err := request.RequestWith(ctx, cl.Raw)
	if err == nil {
		err = client.CodeError(response.ErrorCode, response.ErrorMessage)
	}
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := client.CodeError(p.ErrorCode, p.ErrorMessage); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) &&
				!errors.Is(err, kerr.NoReassignmentInProgress) {
				return fmt.Errorf("%s: %w", client.PartitionName{Topic: t.Topic, Partition: p.Partition}, err)
			}
		}
	}
	return nil
}

// cancelAll cancels moves between nodes and between disks.
func cancelAll(ctx context.Context, cl *client.Cluster, moves []Move, disks []diskmove.Move, report progress.Func) error {
	for some := range slices.Chunk(moves, wavePartitions) {
		if err := retry.Do(ctx, cl, func(ctx context.Context) error { return reassign(ctx, cl, some, true) }); err != nil {
			return err
		}
	}
	for id, moves := range diskmove.ByBroker(disks) {
		if err := diskmove.Cancel(ctx, cl, id, moves); err != nil {
			report.Tell("note: node %d continues its moves between disks: %s", id, problem.Explain(err).Message)
		}
	}
	return nil
}

// await waits until the pending moves have ended.
func (e *executor) await(ctx context.Context) error {
	var unexpected, blocked time.Time // time at which each condition began to hold
	watch := e.newWatch()
	pause := clock.Backoff{First: 20 * time.Millisecond, Longest: 500 * time.Millisecond}
	for len(e.pending) > 0 {
		if err := pause.Sleep(ctx); err != nil {
			return err
		}
		var moving []ops.Reassignment
		var states map[client.PartitionName]*client.PartitionState
		var brokers []client.BrokerState
		if err := retry.Do(ctx, e.cl, func(ctx context.Context) (err error) {
			newest := e.cl.Newest(ctx)
			if moving, err = ops.ListReassignments(ctx, newest, nil); err != nil {
				return err
			}
			if states, err = statesOf(ctx, newest, namesOf(e.pending)); err != nil {
				return err
			}
			_, brokers, err = newest.AllBrokers(ctx)
			return err
		}); err != nil {
			return err
		}
		var changed error
		var obstacle string
		var rest []Move
		for _, m := range e.pending {
			is := states[m.PartitionName]
			_, listed := slices.BinarySearchFunc(moving, m.PartitionName, func(r ops.Reassignment, n client.PartitionName) int { return r.Compare(n) })
			switch {
			case is == nil:
				e.counter.Drop(len(m.Added()), m.Size)
				continue
			case !listed && slices.Equal(is.Replicas, m.To):
				e.counter.Complete(len(m.Added()), m.Size)
				continue
			case !listed:
				changed = changedByOther(m, is.Replicas)
			case obstacle == "":
				obstacle = obstacleOf(m, is, brokers)
			}
			rest = append(rest, m)
		}
		e.pending = rest
		if lasts(&unexpected, changed != nil) > changedAfter {
			return changed
		}
		if obstacle != "" && blocked.IsZero() {
			e.report.Tell("%s; waiting up to %s", obstacle, retry.Patience(e.cl))
		}
		if lasts(&blocked, obstacle != "") > retry.Patience(e.cl) {
			return problem.New(problem.Failed, "broker_away", obstacle, "start the node, or take it out with millrace cluster decommission")
		}
		partial, err := watch.Check(ctx, transfersOf(e.pending, e.places), obstacle != "" || changed != nil)
		if err != nil {
			return err
		}
		e.counter.Report(partial)
	}
	return nil
}

// newWatch returns a watch that allows for the pauses of the slowest throttle.
func (e *executor) newWatch() *copywatch.Watch {
	rate := e.throttle.Slowest
	if e.limited && e.rate > 0 {
		rate = e.rate // no foreign rate exists beside it
	}
	return copywatch.New(e.cl, rate)
}

// lasts returns for how long a condition has held at each call. since is its state between calls.
func lasts(since *time.Time, holds bool) time.Duration {
	switch {
	case !holds:
		*since = time.Time{}
		return 0
	case since.IsZero():
		*since = time.Now()
	}
	return time.Since(*since)
}

// obstacleOf returns the reason why a move cannot advance, or "".
func obstacleOf(m Move, state *client.PartitionState, brokers []client.BrokerState) string {
	for _, id := range m.Added() {
		if !slices.ContainsFunc(brokers, func(b client.BrokerState) bool { return b.ID == id && !b.Fenced }) {
			return fmt.Sprintf("node %d is down, so it cannot get a replica of %s", id, m.PartitionName)
		}
	}
	if state.Offline() {
		return fmt.Sprintf("%s has no leader from which it could be copied (its replicas are %s)", m.PartitionName, text.JoinNumbers(m.From))
	}
	return ""
}

// electPreferred lets the first replica of each partition lead, where it is in sync. A refused
// election is only noted, because the further moves do not depend on it.
func (e *executor) electPreferred(ctx context.Context, names []client.PartitionName) error {
	var due []client.PartitionName
	for begin := time.Now(); time.Since(begin) < changedAfter; names = due {
		if err := retry.Do(ctx, e.cl, func(ctx context.Context) error {
			states, err := statesOf(ctx, e.cl.Newest(ctx), names)
			due = slices.DeleteFunc(slices.Clone(names), func(name client.PartitionName) bool {
				p := states[name]
				return p == nil || p.Leader == p.Replicas[0] || !slices.Contains(p.ISR, p.Replicas[0]) || e.isDemoted(p.Replicas[0])
			})
			return err
		}); err != nil || len(due) == 0 {
			return err
		}
		for some := range slices.Chunk(due, wavePartitions) {
			set := kadm.TopicsSet{}
			for _, name := range some {
				set.Add(name.Topic, name.Partition)
			}
			if err := retry.Do(ctx, e.cl, func(ctx context.Context) error {
				_, err := e.cl.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
				return err
			}); err != nil {
				return err
			}
		}
		if err := clock.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	e.report.Tell("note: the first replica may not lead %s; millrace cluster move --leaders tries again and names the reason", client.FormatPartitions(due))
	return nil
}

// statesOf returns the present state of some partitions. Deleted ones are missing.
func statesOf(ctx context.Context, cl *client.Cluster, names []client.PartitionName) (map[client.PartitionName]*client.PartitionState, error) {
	states := map[client.PartitionName]*client.PartitionState{}
	if len(names) == 0 {
		return states, nil
	}
	list, err := cl.Partitions(ctx, slices.Collect(maps.Keys(ops.ByTopic(names)))...)
	for i := range list {
		states[list[i].PartitionName] = &list[i]
	}
	return states, err
}

func transfersOf(moves []Move, places map[copywatch.ReplicaName]string) (list []copywatch.Transfer) {
	for _, m := range moves {
		for _, id := range m.Added() {
			name := copywatch.ReplicaName{PartitionName: m.PartitionName, Node: id}
			list = append(list, copywatch.Transfer{ReplicaName: name, Sources: m.From, Dir: places[name], Size: m.Size})
		}
	}
	return list
}

// placesOf returns the planned directories of replicas that come from other nodes.
func placesOf(moves []diskmove.Move) map[copywatch.ReplicaName]string {
	places := map[copywatch.ReplicaName]string{}
	for _, m := range moves {
		if m.From == "" {
			places[copywatch.ReplicaName{PartitionName: m.PartitionName, Node: m.Broker}] = m.To
		}
	}
	return places
}
