package groupcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/meta"
)

// unseen returns an error if a lag that the document lacks could be above the limit of --max-lag.
func (q *lagQuery) unseen(ctx context.Context, d lagDocument, chosen client.Selection) error {
	if q.limit < 0 {
		return nil
	}
	return cli.NoVerdict(fmt.Sprintf("it is unknown whether each lag is within %d", q.limit),
		d.unknownLags(q.limit), q.hiddenOffsets(ctx, d, chosen), q.unlistedGroups(ctx), q.cl.OutdatedGap(ctx))
}

// unknownLags returns a gap if a partition of a group has not told its end. It also returns one for
// an assigned partition without a committed offset that has more records than the limit: its member
// may have started at the end, or may be stuck at the start, unless the partition is quiet.
func (d lagDocument) unknownLags(limit int64) error {
	for _, g := range d.Groups {
		for _, p := range g.Partitions {
			name := client.PartitionName{Topic: p.Topic, Partition: p.Partition}
			switch {
			case p.Lag != nil || p.Deleted || (p.Committed == nil && p.Member == ""):
			case p.End == nil:
				return cli.NewFailure(cli.ExitFailed, "incomplete", fmt.Sprintf("%s: %s", name, p.Note),
					"millrace cluster health shows the problems of brokers and partitions")
			case *p.End-*p.Start > limit && !p.Quiet:
				return cli.NewFailure(cli.ExitFailed, "incomplete",
					fmt.Sprintf("group %q has no committed offset in %s, which has %s", g.Name, name, cli.Counted(int(*p.End-*p.Start), "record")),
					"its member may be stuck before its first commit; millrace group describe shows the member")
			}
		}
	}
	return nil
}

// unjudged returns a line for each group that unknownLags lets pass because of quiet partitions.
func (d lagDocument) unjudged() (notes string) {
	for _, g := range d.Groups {
		notes += groupinfo.QuietNote(g.Name, g.Partitions)
	}
	return notes
}

// hiddenOffsets returns a gap if ACLs may hide a group, or a topic of a group. The members of a
// group tell its topics, but a broker leaves out the offsets in topics that the user may not
// describe.
func (q *lagQuery) hiddenOffsets(ctx context.Context, d lagDocument, chosen client.Selection) error {
	var gap error
	if len(q.names) == 0 {
		gap = q.cl.HiddenTopics(ctx) // a user who may describe the cluster gets all groups
	} else if chosen != nil || slices.ContainsFunc(d.Groups, func(g lagRow) bool { return g.Members == 0 }) {
		gap = q.cl.UnseenTopics(ctx, chosen)
	}
	if gap == nil {
		return nil
	}
	f := *cli.Explain(gap)
	if len(q.names) == 0 || chosen == nil {
		f.Hint = "name the groups, and their topics with --topic; or " + f.Hint
	}
	return &f
}

// unlistedGroups returns a gap if the query is for all groups, and some have no coordinator.
func (q *lagQuery) unlistedGroups(ctx context.Context) error {
	if len(q.names) > 0 {
		return nil
	}
	all, err := q.cl.Partitions(ctx, meta.OffsetsTopic)
	if err != nil {
		return client.Gap("the coordinators", err)
	}
	if at := slices.IndexFunc(all, func(p client.PartitionState) bool { return p.Offline() }); at >= 0 {
		return fmt.Errorf("no broker lists the groups of %s, which has no leader", all[at].PartitionName)
	}
	return nil
}
