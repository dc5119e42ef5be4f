package recordcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/readrange"
)

// busyPause is the time after a slow transfer or a throttle in which skipEmptyEnds asks a leader
// for nothing. Its requests would take bandwidth or quota from the records that are on their way.
const busyPause = 2 * time.Second

// skipEmptyEnds stops waiting for partitions without further records before their end. Compaction
// can remove the last records, or they were aborted, and the client skips both silently. So this
// function asks the leaders for the next records.
//
// The client would retry without a limit. So a partition is given up if it has no leader for the
// whole timeout, or one that cannot be reached. If a leader cannot read its disk or its bucket for
// that time, the command ends with an error.
func (r *reading) skipEmptyEnds(ctx context.Context) error {
	open := r.ranges.Open()
	if !r.flags.exit || len(open) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, min(r.timeout, 2*time.Second))
	defer cancel()
	topics, err := r.cluster.ListTopicsWithInternal(ctx, r.topics...)
	if err != nil {
		return nil
	}
	r.watchLeaders(topics)
	unreadable := false
	for number, rest := range open {
		t := topics[number.Topic]
		p, ok := t.Partitions[number.Number]
		if !ok || t.ID != r.ids[t.Topic] { // checkTopics reports a deleted topic
			continue
		}
		if p.Leader < 0 {
			if since := r.leaderless[number]; since.IsZero() {
				r.leaderless[number] = time.Now()
			} else if time.Since(since) >= r.timeout {
				r.ranges.GiveUp(number, client.NoLeader(p))
			}
			continue
		}
		delete(r.leaderless, number)
		activity := r.leaders.Activity(p.Leader)
		if activity.FailingFor >= r.timeout {
			r.ranges.GiveUp(number, activity.Err)
		}
		if activity.Err != nil || time.Since(activity.BusyUntil) < busyPause {
			continue
		}
		empty, err := r.ranges.NothingBetween(ctx, number, t.ID, p.Leader, rest.Next, rest.End)
		switch {
		case empty:
			r.ranges.SkipRest(number)
		case errors.Is(err, kerr.KafkaStorageError), errors.Is(err, kerr.CorruptMessage), errors.Is(err, readrange.ErrInBucket):
			unreadable = true
			if r.unreadable.IsZero() {
				r.unreadable = time.Now()
			}
			if time.Since(r.unreadable) >= r.timeout {
				return cli.NewFailure(cli.ExitFailed,
					"storage_error", fmt.Sprintf("%s: broker %d could not read from offset %d on for %s: %v", number, p.Leader, rest.Next, r.timeout, err),
					"millrace cluster health shows the damage; to read the records after the damage, use -o with a later offset")
			}
		}
	}
	if !unreadable {
		r.unreadable = time.Time{}
	}
	return nil
}
