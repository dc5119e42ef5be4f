package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/ops/problem"
)

// groupsPerTimeout is the number of groups for which the check gets one more timeout. The timeout is
// meant for one request, and many groups need many requests.
const groupsPerTimeout = 2 * client.NamesPerRequest

// idleGroups returns the lag of each group that has a lag and no members. unread is the gap if a
// group is missing or incomplete. before is an earlier result, or nil. The ages of a group are not
// requested again if its lag has not changed since.
func idleGroups(ctx context.Context, cl *client.Cluster, before map[string]int64) (idle map[string]int64, unread, err error) {
	began := time.Now()
	listing, cancel := context.WithTimeout(ctx, 2*cl.Timeout)
	defer cancel()
	listed, unread := groupinfo.List(listing, cl)
	if unread != nil && !client.IsPartial(unread) {
		return nil, nil, unread
	}
	ctx, cancel = context.WithDeadline(ctx, began.Add(cl.Timeout*time.Duration(2+len(listed)/groupsPerTimeout)))
	defer cancel()
	groupinfo.NoteOffline(ctx, cl)
	groups := groupinfo.DescribeActive(ctx, cl, listed)
	if err := groupinfo.AddLags(ctx, cl, groups); err != nil {
		return nil, nil, err
	}
	idle = map[string]int64{}
	var unsure []groupinfo.Description // their lag may have only markers and aborted records
	for _, g := range groups {
		if unread == nil && g.Err != nil {
			unread = client.Gap("the group "+text.Printable(g.Name), g.Err)
		}
		switch {
		case len(g.Members) > 0 || g.Lag == nil || *g.Lag == 0:
		case before[g.Name] == *g.Lag:
			idle[g.Name] = *g.Lag
		default:
			unsure = append(unsure, g)
		}
	}
	timer := groupinfo.NewTimer(cl)
	defer timer.Close()
	_ = timer.Add(ctx, unsure) // without ages, markers and aborted records count as unread
	for _, g := range unsure {
		if lag, _ := groupinfo.SumUnread(g.Partitions); lag != nil && *lag > 0 {
			idle[g.Name] = *lag
		}
	}
	return idle, unread, nil
}

// growing checks the same groups again, one second later.
func growing(ctx context.Context, cl *client.Cluster, before map[string]int64, err error, first time.Time) Check {
	const name = "groups"
	if err != nil {
		return Check{name, Skip, problem.Explain(err).Message, ""}
	}
	if len(before) == 0 {
		return Check{name, OK, "every group with a lag has members", ""}
	}
	if clock.Sleep(ctx, time.Until(first.Add(time.Second))) != nil {
		return Check{name, Skip, "interrupted", ""}
	}
	after, unread, err := idleGroups(ctx, cl, before)
	if err != nil {
		return Check{name, Skip, problem.Explain(err).Message, ""}
	}
	return grown(before, after, time.Since(first).Round(100*time.Millisecond)).unless(unread)
}

// grown compares two measurements of groups without members.
func grown(before, after map[string]int64, took time.Duration) Check {
	const name = "groups"
	var grew, stopped []string
	for group, lag := range before {
		switch now, ok := after[group]; {
		case ok && now > lag:
			grew = append(grew, fmt.Sprintf("%s by %s to %s", group, text.Thousands(now-lag), text.Thousands(now)))
		case ok:
			stopped = append(stopped, group)
		}
	}
	slices.Sort(grew)
	slices.Sort(stopped)
	switch {
	case len(grew) > 0:
		return Check{name, Warn, fmt.Sprintf("no members, and the lag grew within %s: %s", took, client.FirstFew(grew)),
			"start the consumers, or delete the groups with millrace group delete"}
	case len(stopped) > 0:
		return Check{name, OK, fmt.Sprintf("groups with a constant lag and no members: %s", client.FirstFew(stopped)), ""}
	}
	return Check{name, OK, "every group with a lag has members", ""}
}
