package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/meta"
)

// movedGroup has the offsets that the clients of a group have committed here.
type movedGroup struct {
	name    string
	offsets []*kadm.Offset

	// These are the results of commitAtSource.
	carried, ahead bool
	err            error
}

// groupTopics returns the topics whose offsets mean the same at the source, unlike a stopped
// topic's.
func (h *handback) groupTopics() []linkapi.Topic {
	return slices.Concat(h.promoted, inState(h.copies, meta.Following, meta.Promoting))
}

// readGroups returns the moved groups, and hands their offsets above a cut to the tails, which
// convert them in place.
func (h *handback) readGroups(ctx context.Context) (groups []movedGroup, err error) {
	names := namesOf(h.groupTopics())
	if len(names) == 0 {
		return nil, nil
	}
	var response *linkapi.Response
	ctx, cancel := context.WithTimeout(ctx, retry.Patience(h.cl))
	defer cancel()
	err = h.await(ctx, "reading the group offsets", func(ctx context.Context) (obstacles []string, err error) {
		if response, err = h.ask(ctx, linkapi.Request{OwnOffsets: &linkapi.OwnOffsetsRequest{Topics: names}}); err != nil {
			return nil, err
		}
		for _, g := range response.OwnOffsets {
			if g.Pending && len(g.Subscribed) == 0 { // a running group gets a warning instead
				obstacles = append(obstacles, fmt.Sprintf("the group %q has offsets in an open transaction", g.Group))
			}
		}
		return obstacles, nil
	})
	if err != nil {
		return nil, err
	}
	var running []string
	for _, g := range response.OwnOffsets {
		if len(g.Subscribed) > 0 {
			running = append(running, fmt.Sprintf("%q", g.Group))
		}
		moved := movedGroup{name: g.Group}
		for _, topic := range g.Topics {
			for _, p := range topic.Partitions {
				offset := &kadm.Offset{Topic: topic.Name, Partition: p.Partition, At: p.Offset, LeaderEpoch: -1, Metadata: p.Metadata}
				moved.offsets = append(moved.offsets, offset)
				if t := h.tailOf(offset); t != nil && offset.At > t.cut {
					t.waiting = append(t.waiting, &offset.At)
				}
			}
		}
		if len(moved.offsets) > 0 {
			groups = append(groups, moved)
		}
	}
	for _, t := range h.tails {
		slices.SortFunc(t.waiting, func(a, b *int64) int { return cmp.Compare(*a, *b) })
	}
	if len(groups) > 0 && len(h.copies) > 0 {
		h.plan.warn("the link does not update a group that has committed here; if it goes back to the source, run millrace group delete here")
	}
	if len(running) > 0 {
		h.plan.warn("these groups still have members here: %s; stop them and repeat the command before you start them at the source", client.FirstFew(running))
	}
	return groups, nil
}

func (h *handback) tailOf(o *kadm.Offset) *tail {
	return h.tails[client.PartitionName{Topic: o.Topic, Partition: o.Partition}]
}

// carry commits the converted offsets at the source. A group that is refused holds up no other.
func (h *handback) carry(ctx context.Context, groups []movedGroup) error {
	if len(groups) == 0 {
		return nil
	}
	_, err := retry.Get(ctx, h.source.Cluster, func(ctx context.Context) (*layout, error) { return h.source.originals(ctx, h.groupTopics()) })
	if err == nil {
		err = h.inParallel(ctx, "committing the group offsets", "group", len(groups), func(ctx context.Context, i int) error {
			defer h.handled.Add(1)
			return retry.Do(ctx, h.source.Cluster, func(ctx context.Context) error { return h.commitAtSource(ctx, &groups[i]) })
		})
	}
	var ahead, refused []string
	for _, g := range groups {
		if g.carried {
			h.plan.Groups++
		}
		if g.ahead {
			ahead = append(ahead, fmt.Sprintf("%q", g.name))
		}
		if g.err != nil {
			refused = append(refused, fmt.Sprintf("%q (%v)", g.name, g.err))
		}
	}
	if len(ahead) > 0 {
		h.plan.warn("these groups have read further at the source, and keep those offsets: %s", client.FirstFew(ahead))
	}
	if err == nil && len(refused) > 0 {
		err = problem.New(problem.Unhealthy, "groups_refused", "the source refuses the offsets of "+client.FirstFew(refused),
			"a group must be stopped there, and the login needs Read on it; millrace group delete drops offsets that are not needed here")
	}
	if err != nil {
		return withOutcome(err, "the source has all records and accepts producers, but lacks group offsets", "run the command again")
	}
	return nil
}

// commitAtSource stores a refusal in the group, and returns all other errors. It does not move a
// group back that has resumed at the source, so the command can be repeated at any time.
func (h *handback) commitAtSource(ctx context.Context, g *movedGroup) error {
	committed, err := groupinfo.Committed(ctx, h.source.Cluster, g.name)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return g.keepRefusal(err)
	}
	var changes kadm.Offsets
	for _, o := range g.offsets {
		there, exists := committed[o.Topic][o.Partition]
		if t := h.tailOf(o); exists && there > o.At && (t == nil || there > t.cut) {
			g.ahead = true
		} else if !exists || there != o.At {
			changes.Add(*o)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	err = h.source.CommitAllOffsets(ctx, g.name, changes)
	g.carried = err == nil
	return g.keepRefusal(err)
}

func (g *movedGroup) keepRefusal(err error) error {
	code, ok := errors.AsType[*kerr.Error](err)
	switch {
	case !ok || code.Retriable:
		return err
	case code == kerr.UnknownMemberID:
		g.err = errors.New("it has members there")
	default:
		g.err = errors.New(code.Message)
	}
	return nil
}
