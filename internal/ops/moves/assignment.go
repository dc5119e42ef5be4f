package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/cluster/balance"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/copywatch"
	"github.com/millrace/millrace/internal/ops/diskmove"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
)

// Assignment gives chosen partitions the replicas that a user names.
type Assignment struct {
	Applied    bool       `json:"applied"`
	Partitions []Assigned `json:"partitions"`

	places []diskmove.Move // set by FindRoom
}

// Assigned is one partition of an Assignment.
type Assigned struct {
	client.PartitionName
	From  []int32 `json:"from"`
	To    []int32 `json:"to"`
	Done  bool    `json:"done"`
	Error string  `json:"error,omitempty"`

	size    int64     // bytes of one replica
	endedAt time.Time // when the controller first reported that the move is over
}

// PlanAssignment gives each partition count of the brokers in to. Each partition begins with the next
// broker, so that the leaders are spread.
func PlanAssignment(ctx context.Context, cl *client.Cluster, topics client.Selection, to []int32, count int) (*Assignment, error) {
	var all []client.PartitionState
	if err := readCurrent(ctx, cl, func(current *client.Cluster) (err error) {
		all, err = ops.ChosenPartitions(ctx, current, topics)
		return err
	}); err != nil {
		return nil, err
	}
	d := &Assignment{Partitions: []Assigned{}}
	for i := range all {
		row := Assigned{PartitionName: all[i].PartitionName, From: all[i].Replicas, To: replicasFor(to, count, i)}
		row.Done = slices.Equal(row.From, row.To)
		d.Partitions = append(d.Partitions, row)
	}
	for _, id := range to {
		if err := d.checkTarget(ctx, cl, id); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// readCurrent calls read with a broker whose metadata is current. Otherwise a command could take a
// change for done, and skip it.
func readCurrent(ctx context.Context, cl *client.Cluster, read func(current *client.Cluster) error) error {
	current, currency := cl.Current(ctx)
	if currency.Gap != nil {
		return currency.Gap
	}
	return read(current)
}

// replicasFor returns the brokers for the i-th partition that moves.
func replicasFor(to []int32, count, i int) []int32 {
	var replicas []int32
	for j := range count {
		replicas = append(replicas, to[(i+j)%len(to)])
	}
	return replicas
}

// checkTarget returns an error if a broker does not exist, or is down and would get a new replica.
// A broker that is down may keep the replicas that it has.
func (d *Assignment) checkTarget(ctx context.Context, cl *client.Cluster, id int32) error {
	err := cl.CheckBrokerExists(ctx, client.BrokerResource(id))
	if !client.Is(err, client.BrokerDown) {
		return err
	}
	for _, row := range d.Partitions {
		if slices.Contains(row.To, id) && !slices.Contains(row.From, id) {
			return problem.New(problem.Failed, "broker_away", fmt.Sprintf("broker %d does not run, so it cannot get a replica of %s", id, row.PartitionName),
				"start the broker, or leave it out of --to")
		}
	}
	return nil
}

// checkTargetsRespond returns an error if a broker that would get a new replica has stalled since
// checkTarget, or has not been fenced yet. Its free space is unknown, and the move would not end.
func (d *Assignment) checkTargetsRespond(s *ops.Snapshot) error {
	for _, row := range d.Partitions {
		for _, id := range without(row.To, row.From...) {
			n := s.Node(id)
			if n != nil && (n.Fenced || client.Is(n.Unreachable, client.Timeout)) {
				return problem.New(problem.Failed, "broker_away",
					fmt.Sprintf("broker %d does not respond, so it cannot get a replica of %s", id, row.PartitionName),
					"check it with millrace cluster health, or leave it out of --to")
			}
		}
	}
	return nil
}

// FindRoom returns an error unless each new replica has room on a disk of its broker.
// It chooses the disks for the brokers on which the choice matters, and sets the sizes.
func (d *Assignment) FindRoom(ctx context.Context, cl *client.Cluster) error {
	if !slices.ContainsFunc(d.Partitions, func(row Assigned) bool { return len(without(row.To, row.From...)) > 0 }) {
		return nil
	}
	s, err := ops.SurveyNodes(ctx, cl)
	if err != nil {
		return err
	}
	if err := d.checkTargetsRespond(s); err != nil {
		return err
	}
	var before, after []balance.Partition
	incoming := map[int32]int64{}
	for i := range d.Partitions {
		row := &d.Partitions[i]
		row.size = s.Size(row.PartitionName, row.From)
		p := balance.Partition{Topic: row.Topic, Number: row.Partition, Size: row.size, Replicas: row.From}
		before = append(before, p)
		p.Replicas, p.Disks = slices.Clone(row.To), make([]string, len(row.To))
		after = append(after, p)
		for _, id := range without(row.To, row.From...) {
			incoming[id] += row.size
		}
	}
	if misfits, _ := balance.Fit(planNodes(s, NoNode), before, after); len(misfits) > 0 {
		return problem.New(problem.Failed, "no_room", describeMisfit(misfits[0]), "free some space, or name other brokers in --to")
	}
	for i, row := range d.Partitions {
		for _, id := range without(row.To, row.From...) {
			n, dir := s.Node(id), after[i].Disk(id)
			if dir != "" && slices.ContainsFunc(n.Usable, func(other string) bool { return n.RoomIn(other) <= incoming[id] }) {
				d.places = append(d.places, diskmove.Move{PartitionName: row.PartitionName, Broker: id, To: dir, Size: row.size})
			}
		}
	}
	return nil
}

// Pending reports whether a partition does not have its replicas yet.
func (d *Assignment) Pending() bool {
	return slices.ContainsFunc(d.Partitions, func(row Assigned) bool { return !row.Done })
}

// Apply starts the moves, and waits for them up to a limit. The partitions have their own errors.
func (d *Assignment) Apply(ctx context.Context, cl *client.Cluster, wait time.Duration, report progress.Func) error {
	for id, moves := range diskmove.ByBroker(d.places) {
		_ = diskmove.Request(ctx, cl, id, moves) // only a wish: await watches the disk that the broker takes
	}
	request := kadm.AlterPartitionAssignmentsReq{}
	for _, row := range d.Partitions {
		if !row.Done {
			request.Assign(row.Topic, row.Partition, row.To)
		}
	}
	responses, err := cl.AlterPartitionAssignments(ctx, request)
	if err != nil {
		return err
	}
	d.Applied = true
	for i := range d.Partitions {
		row := &d.Partitions[i]
		if response, ok := responses[row.Topic][row.Partition]; ok {
			row.Error = client.KafkaError(response.Err, response.ErrMessage)
		}
	}
	if wait == 0 {
		return nil
	}
	return d.await(ctx, cl, wait, report)
}

// await waits until all moves have ended.
func (d *Assignment) await(ctx context.Context, cl *client.Cluster, limit time.Duration, report progress.Func) error {
	var waiting []*Assigned
	for i := range d.Partitions {
		if row := &d.Partitions[i]; !row.Done && row.Error == "" {
			waiting = append(waiting, row)
		}
	}
	begin, all := time.Now(), slices.Clone(waiting)
	pause := clock.Backoff{First: 20 * time.Millisecond, Longest: time.Second}
	for len(waiting) > 0 {
		if pause.Sleep(ctx) != nil {
			return stillMoving(problem.Failed, "interrupted", waiting)
		}
		if time.Since(begin) > limit {
			return stillMoving(problem.Timeout, "timeout", waiting)
		}
		newest := cl.Newest(ctx)
		moving, err := client.Moves(ctx, newest.MetadataSource())
		if err != nil {
			if ctx.Err() != nil {
				return stillMoving(problem.Failed, "interrupted", waiting)
			}
			return err
		}
		over := map[client.PartitionName]bool{}
		for _, row := range waiting {
			if _, on := moving[row.PartitionName]; !on {
				over[row.PartitionName] = true
			}
		}
		if waiting, err = cancelWithoutRoom(ctx, cl, waiting, over, report); err != nil {
			return err
		}
		if len(over) == 0 {
			continue
		}
		before := countDone(all)
		if waiting, err = collectFinished(ctx, newest, waiting, over); err != nil {
			return err
		}
		if done := countDone(all); done > before {
			pause.Reset()
			report.Tell("%d of %s moved after %.1f s", done, text.Counted(len(all), "partition"), time.Since(begin).Seconds())
		}
	}
	return nil
}

func countDone(rows []*Assigned) (n int) {
	for _, row := range rows {
		if row.Done {
			n++
		}
	}
	return n
}

// cancelWithoutRoom cancels the moves to disks that are nearly full, and returns the others.
func cancelWithoutRoom(ctx context.Context, cl *client.Cluster, waiting []*Assigned, over map[client.PartitionName]bool,
	report progress.Func) ([]*Assigned, error) {
	var moves []Move
	for _, row := range waiting {
		if !over[row.PartitionName] {
			moves = append(moves, Move{row.PartitionName, row.From, row.To, row.size})
		}
	}
	reasons := map[client.PartitionName]string{}
	for _, disk := range copywatch.Measure(ctx, cl, transfersOf(moves, nil)).Full {
		for _, name := range disk.Partitions {
			reasons[name] = "the move was cancelled, because " + disk.Sentence()
		}
	}
	moves = slices.DeleteFunc(moves, func(m Move) bool { return reasons[m.PartitionName] == "" })
	if err := cancelAll(context.WithoutCancel(ctx), cl, moves, nil, report); err != nil {
		return nil, fmt.Errorf("cancel the moves to a disk that is nearly full: %w", err)
	}
	return slices.DeleteFunc(waiting, func(row *Assigned) bool {
		row.Error = reasons[row.PartitionName]
		return row.Error != ""
	}), nil
}

// collectFinished records the result of the moves that are over, and returns the others.
func collectFinished(ctx context.Context, cl *client.Cluster, waiting []*Assigned, over map[client.PartitionName]bool) (rest []*Assigned, err error) {
	states, err := statesOf(ctx, cl, slices.Collect(maps.Keys(over)))
	if err != nil {
		return nil, err
	}
	for _, row := range waiting {
		now := cmp.Or(states[row.PartitionName], new(client.PartitionState)) // a deleted partition has no replicas
		if !over[row.PartitionName] || !row.settle(now.Replicas, time.Now()) {
			rest = append(rest, row)
		}
	}
	return rest, nil
}

// metadataLag is the time for which a broker may still report the replicas from before the end of
// a move. The controller reports the end, and any broker reports the replicas.
const metadataLag = 2 * time.Second

// settle records the result of a move that is over. It returns false if the replicas are not the
// target and may be outdated.
func (row *Assigned) settle(replicas []int32, now time.Time) bool {
	if row.endedAt.IsZero() {
		row.endedAt = now
	}
	switch {
	case slices.Equal(replicas, row.To):
		row.Done = true
	case now.Sub(row.endedAt) < metadataLag:
		return false
	case replicas == nil:
		row.Error = "another client has deleted the topic"
	case slices.Equal(replicas, row.From):
		row.Error = "another client cancelled the move"
	default:
		row.Error = "another client has moved it to " + text.NumbersOrDash(replicas)
	}
	return true
}

func stillMoving(kind problem.Kind, code string, waiting []*Assigned) error {
	return problem.New(kind, code, text.Counted(len(waiting), "partition")+" still moving; the cluster continues without this command",
		"to see the progress, run millrace cluster move --list; to cancel, run millrace cluster move --cancel TOPIC")
}

// CancelAssignments cancels the moves of some topics, or of all for nil. The throttle stays.
func CancelAssignments(ctx context.Context, cl *client.Cluster, topics client.Selection, dryRun bool) (*Assignment, error) {
	var list []ops.Reassignment
	if err := readCurrent(ctx, cl, func(current *client.Cluster) (err error) {
		list, err = ops.ListReassignments(ctx, current, topics)
		return err
	}); err != nil {
		return nil, err
	}
	d := &Assignment{Partitions: []Assigned{}}
	request := kadm.AlterPartitionAssignmentsReq{}
	for _, m := range list {
		d.Partitions = append(d.Partitions, Assigned{PartitionName: m.PartitionName, From: m.Replicas, To: without(m.Replicas, m.Adding...)})
		request.CancelAssign(m.Topic, m.Partition)
	}
	if len(list) > 0 && !dryRun {
		responses, err := cl.AlterPartitionAssignments(ctx, request)
		if err != nil {
			return nil, err
		}
		d.Applied = true
		for i := range d.Partitions {
			row := &d.Partitions[i]
			response := responses[row.Topic][row.Partition]
			// The reassignment may have ended meanwhile.
			row.Done = response.Err == nil
			if !row.Done && !errors.Is(response.Err, kerr.NoReassignmentInProgress) {
				row.Error = client.KafkaError(response.Err, response.ErrMessage)
			}
		}
	}
	return d, nil
}
