package client

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
)

// ControllerState is a member of the metadata quorum that is not a broker. Clients cannot connect to
// such a node, so its state is that which the leader of the quorum reports.
type ControllerState struct {
	ID      int32  `json:"id"`
	Address string `json:"address"` // address of the controller listener; "" if it is unknown
	Leader  bool   `json:"leader"`
	Votes   bool   `json:"votes"`
	Up      bool   `json:"up"`
	Lag     int64  `json:"lag"` // records of the metadata log that it lacks
}

// Role returns leader, voter or observer.
func (c *ControllerState) Role() string {
	switch {
	case c.Leader:
		return "leader"
	case c.Votes:
		return "voter"
	}
	return "observer"
}

// controllerSilence is the time without a message to the leader after which a controller counts as
// down. Kafka's followers send one every 500 ms, and ours more often.
const controllerSilence = 3 * time.Second

// Controllers returns the members that are not among the brokers, by id. A controller that has just
// stopped still counts as up. Cluster.Controllers is exact.
func (q *QuorumState) Controllers(brokers []int32) (all []ControllerState) {
	for i, m := range slices.Concat(q.Voters, q.Observers) {
		// Kafka lists tools with a negative id, and a node with a new disk twice.
		if m.ID < 0 || slices.Contains(brokers, m.ID) || slices.ContainsFunc(all, func(c ControllerState) bool { return c.ID == m.ID }) {
			continue
		}
		c := ControllerState{ID: m.ID, Leader: m.ID == q.Leader, Votes: i < len(q.Voters), Lag: m.Lag}
		c.Up = c.Leader || m.heardWithin(controllerSilence) || (!q.hasTimes && m.LogEnd >= 0)
		if len(m.Endpoints) > 0 {
			_, c.Address, _ = strings.Cut(m.Endpoints[0], "://")
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b ControllerState) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

func (m *Voter) heardWithin(d time.Duration) bool { return m.Heard != nil && *m.Heard < d }

// Controllers is like QuorumState.Controllers, but a controller is up only if the leader hears from it
// after the call has begun. Otherwise a rolling restart could count on a controller that it has just
// stopped. The call sends no request if all members are brokers.
func (cl *Cluster) Controllers(ctx context.Context, q *QuorumState, brokers []int32) ([]ControllerState, error) {
	return confirmControllers(ctx, q, brokers, cl.Quorum)
}

func confirmControllers(ctx context.Context, q *QuorumState, brokers []int32, read func(context.Context) (*QuorumState, error)) ([]ControllerState, error) {
	all := q.Controllers(brokers)
	if len(all) == 0 || !q.hasTimes {
		return all, nil
	}
	// Kafka also counts the end of a waiting fetch as a message, although its sender may be dead. So
	// a controller needs two messages, the second after the response that has shown the first.
	const needed = 2
	begin := time.Now()
	messages := map[int32]int{}
	since := map[int32]time.Duration{}
	for waits := true; waits; {
		if err := clock.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
		elapsed := time.Since(begin)
		now, err := read(ctx)
		if err != nil {
			return nil, err
		}
		q = cmp.Or(now, q)
		all, waits = q.Controllers(brokers), false
		members := slices.Concat(q.Voters, q.Observers)
		for i := range all {
			c := &all[i]
			m := &members[slices.IndexFunc(members, func(m Voter) bool { return m.ID == c.ID })]
			if m.heardWithin(elapsed - since[c.ID]) {
				messages[c.ID], since[c.ID] = messages[c.ID]+1, time.Since(begin)
			}
			mayRespond := c.Up || m.Heard == nil // a new leader has heard nobody yet
			c.Up = c.Leader || (c.Up && messages[c.ID] >= needed)
			waits = waits || (!c.Up && mayRespond && elapsed-since[c.ID] < controllerSilence)
		}
	}
	return all, nil
}

// GlanceAtControllers returns the state of some controllers for a live view, so it waits for at most a
// second. It returns nil without a response of the leader, and sends no request without ids.
func GlanceAtControllers(ctx context.Context, broker kmsg.Requestor, ids []int32) []ControllerState {
	if len(ids) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	q, _ := readQuorum(ctx, broker) // nil after an error
	if q == nil {
		return nil
	}
	return slices.DeleteFunc(q.Controllers(nil), func(c ControllerState) bool { return !slices.Contains(ids, c.ID) })
}

// DownControllers returns the ids of the controllers that are down: those with a vote, and the others.
func DownControllers(all []ControllerState) (voters, observers []int32) {
	for _, c := range all {
		switch {
		case c.Up:
		case c.Votes:
			voters = append(voters, c.ID)
		default:
			observers = append(observers, c.ID)
		}
	}
	return voters, observers
}
