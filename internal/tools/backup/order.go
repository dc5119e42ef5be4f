package backup

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire/record"
)

// A transaction may have read the records of an earlier one that has another coordinator. So the
// copy of __transaction_state must have exactly the decisions to commit that were made before one
// instant, although its partitions respond at different times.
//
// The log ends of these partitions are therefore read in several rounds, one after the other. The
// ends of a round have the decisions of one instant in two cases:
//
//   - No partition has got a decision since the round before.
//   - Only one partition has got decisions between the round before and the round after.
//
// Neither case relies on a clock.

// maxRounds limits the rounds of one attempt.
const maxRounds = 5

// coordinatorLog is what the rounds have found in one partition of __transaction_state.
type coordinatorLog struct {
	ends    []int64 // end offset after each round
	commits []int64 // offsets of the batches with decisions to commit, from the first end on
}

func (c *coordinatorLog) commitsBetween(from, to int) bool {
	return slices.ContainsFunc(c.commits, func(offset int64) bool { return c.ends[from] <= offset && offset < c.ends[to] })
}

// instantRound returns the last round whose ends have the decisions of one instant.
func instantRound(logs []coordinatorLog, rounds int) (round int, found bool) {
	committing := func(from, to int) (n int) {
		for i := range logs {
			if logs[i].commitsBetween(from, to) {
				n++
			}
		}
		return n
	}
	for round = rounds - 1; round > 0; round-- {
		if committing(round-1, round) == 0 || (round+1 < rounds && committing(round-1, round+1) == 1) {
			return round, true
		}
	}
	return rounds - 1, false
}

// cutDecisions sets the goals of the partitions of __transaction_state.
func (s *saver) cutDecisions(ctx context.Context) {
	list := s.sorted(func(r *replica) bool { return r.holdsTransactions() && r.working() })
	working := func() []*replica {
		return slices.DeleteFunc(slices.Clone(list), func(r *replica) bool { return !r.working() })
	}
	logs, rounds := make([]coordinatorLog, len(list)), 0
	for grown := true; grown && rounds < maxRounds; rounds++ {
		s.readLogEnds(ctx, working())
		grown = rounds == 0
		for i, r := range list {
			grown = grown || r.written != logs[i].ends[rounds-1]
			logs[i].ends = append(logs[i].ends, r.written)
		}
	}
	s.awaitCommitted(ctx, working(), all)
	for i, r := range list {
		c := &logs[i]
		// A decision above a high watermark that stands still has had no effect yet.
		for round := range c.ends {
			c.ends[round] = min(c.ends[round], r.committed)
		}
		// Two equal rounds at the end need no look at the records.
		if r.working() && rounds == maxRounds {
			r.failure = s.source.scan(ctx, r, c.ends[0], c.ends[rounds-1], func(b record.Batch) error {
				return eachState(b, func(_ string, v *topicrecords.TransactionLogValue) {
					if v != nil && txn.State(v.State) == txn.PrepareCommit {
						c.commits = append(c.commits, b.BaseOffset())
					}
				})
			})
		}
	}
	round, found := instantRound(logs, rounds)
	s.unordered = !found
	for i, r := range list {
		s.setGoal(r, logs[i].ends[round], r.failure)
	}
}

// decisionsKnown reports whether all partitions of __transaction_state have responded in this pass.
func (s *saver) decisionsKnown() bool {
	return len(s.sorted(func(r *replica) bool { return r.holdsTransactions() && !r.working() })) == 0
}

// transactionsCertain reports whether another cut could not improve the outcomes of transactions.
func (s *saver) transactionsCertain() bool {
	return (!s.unordered && len(s.undecided) == 0) || !s.decisionsKnown()
}
