package clusterlink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/internal/node/clusterlink/source"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// runReader takes a snapshot when one is due, when the link was altered, and when a command needs
// one.
func (r *rounds) runReader(ctx context.Context) {
	defer r.source.Close()
	var due time.Time
	var used *meta.ClusterLink
	for {
		r.mu.Lock()
		takers := slices.DeleteFunc(r.unfinishedLocked(), func(rd *round) bool { return !rd.needsSnapshot() })
		r.mu.Unlock()
		definition := r.definition.Load()
		if definition != used || time.Until(due) <= 0 || slices.ContainsFunc(takers, r.isRequested) {
			used = definition
			due = time.Now().Add(roundEvery)
			r.read(ctx, definition, takers)
		}
		if !r.wakeReader.Sleep(ctx, retryEvery) {
			return
		}
	}
}

// read takes a snapshot, and gives it to the takers. Without takers it leaves the groups out.
func (r *rounds) read(ctx context.Context, definition *meta.ClusterLink, takers []*round) {
	s := r.service
	im := s.o.Image()
	snap := &snapshot{stamp: stamp{s.o.NodeID, im.Index(), s.snapshots.Add(1)}, began: time.Now()}
	var groupsErr error
	if len(takers) > 0 {
		selects := definition.Selector()
		snap.groups, groupsErr = r.source.Groups(ctx, slices.ContainsFunc(takers, r.isRequested), func(topic string) bool {
			t := im.TopicByName(topic)
			return (t != nil && t.Copy != nil && t.Copy.Link == r.name) || selects(topic)
		})
	}
	state, err := r.copyMetadata(ctx, definition)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		r.noteFailure(takers, err)
		return
	}
	topics := s.o.Image().LinkedTopics(r.name)
	snap.sourceAt = state.At
	snap.originals = r.readEnds(ctx, state, topics)
	promoted := slices.DeleteFunc(topics, func(t *meta.Topic) bool { return t.Copy.State != meta.Promoted })
	snap.aboveCuts = r.source.AboveCuts(ctx, state, promoted)
	r.publish(snap, takers, groupsErr)
}

// copyMetadata brings topics, settings and ACLs up to date, and returns their state at the source.
func (r *rounds) copyMetadata(ctx context.Context, definition *meta.ClusterLink) (*diff.Source, error) {
	s := r.service
	for {
		im := s.o.Image()
		state, err := r.source.Read(ctx, im, definition)
		if err != nil {
			return nil, err
		}
		result := r.compare(ctx, state, im, definition)
		var reasons map[string]string
		if result.Findings != nil {
			reasons, err = s.changeLink(ctx, &meta.LinkChange{Link: r.name, Findings: result.Findings}, nil)
			if err != nil {
				return nil, err
			}
			r.logFindings(im, result.Findings, reasons)
		}
		if state.Cluster != definition.SourceCluster {
			return nil, errors.New(strings.Join(result.Problems, " "))
		}
		if !result.More || s.o.Image().Index() == im.Index() {
			r.noteRemarks(&result, reasons)
			return state, nil
		}
	}
}

// compare returns the changes that the source asks for. A group that has moved here keeps its ACLs,
// so the coordinators are asked before such an ACL is removed.
func (r *rounds) compare(ctx context.Context, state *diff.Source, im *meta.Image, definition *meta.ClusterLink) diff.Result {
	here := r.service.local()
	result := diff.Compare(state, im, definition, here)
	ofGroup := func(a meta.ACL) bool { return a.Resource == meta.ACLGroup }
	if result.Findings == nil || !slices.ContainsFunc(result.Findings.RemoveACLs, ofGroup) {
		return result
	}
	own, err := r.service.ownOffsets(ctx, im, namesOf(im.LinkedTopics(r.name)))
	here.MovedUnknown = err != nil // a later round removes the ACLs
	for i := range own {
		here.MovedGroups = append(here.MovedGroups, own[i].Group)
	}
	return diff.Compare(state, im, definition, here)
}

func (r *rounds) logFindings(im *meta.Image, f *meta.LinkFindings, reasons map[string]string) {
	for _, n := range f.New {
		if reasons[n.Name] == "" {
			r.log.Info("a link has begun to copy a topic", "topic", n.Name, "partitions", n.Partitions)
		}
	}
	for _, c := range f.Changed {
		if c.Stop != "" {
			r.log.Error("a link has stopped copying a topic", "topic", im.TopicByID(c.ID).Name, "reason", c.Stop)
		}
	}
}

// noteRemarks keeps the result of a comparison for the status, with the controller's reasons to
// refuse parts of it.
func (r *rounds) noteRemarks(result *diff.Result, reasons map[string]string) {
	var refusals []string
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		refusals = append(refusals, fmt.Sprintf("This cluster refuses to copy %s. %s", text.Printable(name), reasons[name]))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remarks = remarks{result.Skipped, slices.Concat(result.Problems, shorten(refusals)), result.Notes, result.Unfenced}
}

// readEnds returns the originals of the link's topics, with the ends of those that follow.
func (r *rounds) readEnds(ctx context.Context, state *diff.Source, topics []*meta.Topic) map[wire.UUID]original {
	following := slices.DeleteFunc(slices.Clone(topics), func(t *meta.Topic) bool { return !t.Copy.Follows() || state.Original(t) == nil })
	var ends map[string][]source.End
	if len(following) > 0 {
		ends = r.source.Ends(ctx, state, namesOf(following))
	}
	originals := make(map[wire.UUID]original, len(topics))
	for _, t := range topics {
		originals[t.ID] = original{visible: state.Original(t) != nil, followed: t.Copy.Follows(), ends: ends[t.Name]}
	}
	return originals
}

func (r *rounds) noteFailure(takers []*round, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.readError == "" {
		r.log.Warn("a link cannot copy the metadata of its source", "err", err)
	}
	r.readError = messageOf(err)
	r.remarks.problems = nil
	for _, rd := range takers {
		if rd.needsSnapshot() {
			rd.progress.Error = r.readError
		}
	}
}

// publish passes a snapshot to the waiter. Without its groups it still shows which topics have
// caught up.
func (r *rounds) publish(snap *snapshot, takers []*round, groupsErr error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.readError != "" {
		r.log.Info("a link copies the metadata of its source again")
	}
	r.readError = ""
	r.contactAt = time.Now()
	r.latest = snap
	for _, rd := range takers {
		switch {
		case !rd.needsSnapshot():
		case groupsErr != nil:
			rd.snapshot = nil
			rd.progress = linkapi.Round{Error: messageOf(groupsErr)}
		default:
			rd.snapshot = snap
			rd.replaceable = false
		}
	}
	r.wakeWaiter.Notify()
}

func namesOf(topics []*meta.Topic) []string {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = t.Name
	}
	return names
}
