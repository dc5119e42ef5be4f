package recordcmd

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
)

// noteLeaderless names the partitions that have lost their leader, because the client waits for
// them in silence. A broker finds a damaged log only at the first read, so the start of the command
// may have seen a leader.
func (r *reading) noteLeaderless(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(r.timeout, 2*time.Second))
	defer cancel()
	topics, _ := r.cluster.ListTopicsWithInternal(ctx, r.topics...) // the next wait asks again
	for _, t := range topics.Sorted() {
		for _, d := range t.Partitions.Sorted() {
			if len(r.flags.partitions) == 0 || slices.Contains(r.flags.partitions, d.Partition) {
				r.noteLeader(d)
			}
		}
	}
}

// noteLeader prints one note for each time that a partition is without a leader.
func (r *reading) noteLeader(d kadm.PartitionDetail) {
	p := part{d.Topic, d.Partition}
	if d.Leader >= 0 {
		delete(r.leaderless, p)
	} else if r.leaderless[p].IsZero() {
		r.leaderless[p] = time.Now()
		cli.Tell("note: %s cannot be read now: %v", p, client.NoLeader(d))
	}
}
