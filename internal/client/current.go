package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
)

// Each broker responds from its own copy of the metadata. A broker whose disk hangs keeps an old
// copy, and responds with it until it is fenced. Two facts tell such a broker from the others, in
// Kafka and in each release of Millrace:
//
//   - FinalizedFeaturesEpoch of ApiVersions is the position of the last record that the broker has
//     applied. It needs no permission, and compares the brokers with each other.
//   - DescribeQuorum has the committed end of the metadata log, and the end of each copy. It shows
//     also that all brokers are behind their controllers.

const (
	// comparisonPatience is the time for which a comparison waits for further brokers after the first.
	comparisonPatience = 250 * time.Millisecond
	// catchUpPatience is the time in which a working broker applies a record that another one has.
	catchUpPatience = time.Second
)

// Currency says whether the metadata of a broker is known to be current.
type Currency struct {
	// Quorum and QuorumErr are the results of Cluster.Quorum, through a broker that responds.
	Quorum    *QuorumState
	QuorumErr error
	// Gap is set if the metadata may be outdated. Without the API or the permission for the quorum,
	// the newest metadata of all brokers counts as current.
	Gap error
}

// Current returns a copy of cl that reads brokers, partitions, moves, ACLs and the settings of topics
// from one broker. That broker has all metadata that was committed before the call.
func (cl *Cluster) Current(ctx context.Context) (*Cluster, Currency) {
	return cl.CurrentAmong(ctx, cl.listedBrokers(ctx))
}

// CurrentAmong is Current for a caller that knows the brokers. Among equals it prefers the first one.
func (cl *Cluster) CurrentAmong(ctx context.Context, brokers []int32) (*Cluster, Currency) {
	var c Currency
	candidates := newestFirst(brokers, cl.appliedPositions(ctx, brokers, comparisonPatience))
	if len(candidates) == 0 {
		c.Quorum, c.QuorumErr = cl.Quorum(ctx)
		c.Gap = NewError(Unreachable, "unreachable", "the metadata may be outdated, because no broker responds at its advertised address")
		return cl, c
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	found := firstConfirmed(ctx, candidates, func(ctx context.Context, id int32) (*QuorumState, error) {
		return readQuorum(ctx, Retrying(cl.Raw.Broker(int(id))))
	})
	switch {
	case found.quorum == nil && found.err == nil: // with ZooKeeper, only the controller lists the moves
		return cl, c
	case found.quorum == nil:
		c.QuorumErr = found.err
		if !IsDenial(found.err) {
			c.Gap = Classify(found.err).WithMessage("the metadata may be outdated, because no controller responds")
		}
	case found.err != nil:
		c.Gap = errors.New("the metadata is outdated, because no broker has caught up with the controller")
	}
	c.Quorum = found.quorum
	return cl.readingFrom(found.broker), c
}

// Newest is like Current, but only compares the brokers. So it needs neither a controller nor a
// permission.
func (cl *Cluster) Newest(ctx context.Context) *Cluster {
	brokers := cl.listedBrokers(ctx)
	if len(brokers) < 2 {
		return cl
	}
	applied := cl.appliedPositions(ctx, brokers, comparisonPatience)
	order := newestFirst(brokers, applied)
	if len(order) == 0 || (len(order) == len(brokers) && applied[order[0]] == applied[order[len(order)-1]]) {
		return cl
	}
	return cl.readingFrom(order[0])
}

// Outdated returns the brokers that respond, and do not reach the metadata of the others in time.
func (cl *Cluster) Outdated(ctx context.Context, brokers []int32) []int32 {
	if len(brokers) < 2 {
		return nil
	}
	applied := cl.appliedPositions(ctx, brokers, catchUpPatience)
	behind := newestFirst(brokers, applied)
	if len(behind) == 0 {
		return nil
	}
	newest := applied[behind[0]]
	pause := clock.Backoff{First: 10 * time.Millisecond, Longest: 200 * time.Millisecond}
	for begin := time.Now(); ; {
		behind = slices.DeleteFunc(behind, func(id int32) bool { return applied[id] >= newest })
		if len(behind) == 0 || time.Since(begin) > catchUpPatience || pause.Sleep(ctx) != nil {
			slices.Sort(behind)
			return behind
		}
		maps.Copy(applied, cl.appliedPositions(ctx, behind, catchUpPatience))
	}
}

// OutdatedGap returns a gap if a broker has outdated metadata. A verdict needs it if its requests go
// to leaders or coordinators, because such a broker still responds for roles that it has lost.
func (cl *Cluster) OutdatedGap(ctx context.Context) error {
	behind := cl.Outdated(ctx, cl.listedBrokers(ctx))
	if len(behind) == 0 {
		return nil
	}
	return NewError(BrokerDown, "outdated", "broker %s responds with outdated metadata", text.JoinNumbers(behind))
}

// MetadataSource returns the broker that Current or Newest has chosen, or else any broker.
func (cl *Cluster) MetadataSource() kmsg.Requestor {
	if cl.source == nil {
		return cl.Raw
	}
	return cl.source
}

func (cl *Cluster) readingFrom(broker int32) *Cluster {
	pinned := *cl
	pinned.source = Retrying(cl.Raw.Broker(int(broker)))
	return &pinned
}

// listedBrokers returns the brokers that any broker lists as running, or nil after an error.
func (cl *Cluster) listedBrokers(ctx context.Context) (ids []int32) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	response, err := cl.brokersOfAny(ctx)
	if err != nil {
		return nil
	}
	for _, b := range response.Brokers {
		ids = append(ids, b.NodeID)
	}
	return ids
}

// appliedPositions returns the position of each broker in the metadata. After the first response it
// waits for the time patience. Brokers that fail or respond later are missing.
func (cl *Cluster) appliedPositions(ctx context.Context, brokers []int32, patience time.Duration) map[int32]int64 {
	type result struct {
		broker   int32
		response *kmsg.ApiVersionsResponse
		err      error
	}
	results := make(chan result, len(brokers))
	for _, id := range brokers {
		go func() {
			// The request may outlive the call. A cancellation would close its connection, which other
			// requests share.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cl.Timeout)
			defer cancel()
			response, err := cl.Versions(ctx, id)
			results <- result{id, response, err}
		}()
	}
	applied := map[int32]int64{}
	var enough <-chan time.Time
	for range brokers {
		select {
		case r := <-results:
			if r.err != nil {
				continue
			}
			applied[r.broker] = r.response.FinalizedFeaturesEpoch
			if enough == nil {
				enough = time.After(patience)
			}
		case <-enough:
			return applied
		case <-ctx.Done():
			return applied
		}
	}
	return applied
}

// newestFirst returns the brokers that have a position. Equal ones keep their order.
func newestFirst(brokers []int32, applied map[int32]int64) []int32 {
	order := slices.DeleteFunc(slices.Clone(brokers), func(id int32) bool {
		_, responded := applied[id]
		return !responded
	})
	slices.SortStableFunc(order, func(a, b int32) int { return cmp.Compare(applied[b], applied[a]) })
	return order
}

// confirmation is the result of confirm. With both a quorum and an error, the broker is behind.
type confirmation struct {
	broker int32
	quorum *QuorumState
	err    error
}

// quorumReader reads the quorum through a broker.
type quorumReader func(ctx context.Context, broker int32) (*QuorumState, error)

// firstConfirmed returns a candidate whose metadata is current, or else the result of the first
// candidate. It asks the others only if the first one fails or is slow.
func firstConfirmed(ctx context.Context, candidates []int32, read quorumReader) confirmation {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan confirmation, len(candidates))
	start := func(brokers []int32) {
		for _, id := range brokers {
			go func() { results <- confirm(ctx, id, read) }()
		}
	}
	start(candidates[:1])
	others := time.AfterFunc(2*comparisonPatience, func() { start(candidates[1:]) })
	defer others.Stop()
	var first confirmation
	for range candidates {
		r := <-results
		if r.err == nil || IsDenial(r.err) {
			return r
		}
		if r.broker == candidates[0] {
			first = r
		}
		if others.Stop() {
			start(candidates[1:])
		}
	}
	return first
}

// confirm waits until a broker has the metadata that is committed now.
func confirm(ctx context.Context, broker int32, read quorumReader) confirmation {
	q, err := read(ctx, broker)
	if q == nil {
		return confirmation{broker, nil, err}
	}
	pause := clock.Backoff{First: 10 * time.Millisecond, Longest: 200 * time.Millisecond}
	for committed := q.committed; q.lacks(broker, committed); {
		if err := pause.Sleep(ctx); err != nil {
			return confirmation{broker, q, fmt.Errorf("broker %d is behind: %w", broker, err)}
		}
		if next, _ := read(ctx, broker); next != nil { // after an error the loop tries again
			q = next
		}
	}
	return confirmation{broker, q, nil}
}

// lacks reports whether the copy of a node is known to end before an offset. A node with a new disk
// is listed twice, and some services do not list their brokers.
func (q *QuorumState) lacks(node int32, offset int64) bool {
	copies := slices.DeleteFunc(slices.Concat(q.Voters, q.Observers), func(m Voter) bool { return m.ID != node })
	return len(copies) > 0 && !slices.ContainsFunc(copies, func(m Voter) bool { return m.LogEnd >= offset })
}
