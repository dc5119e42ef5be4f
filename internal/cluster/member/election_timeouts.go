package member

import (
	"cmp"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/quorum"
)

// setElectionTimeouts applies those of Kafka's settings for elections that the operator has set.
// Kafka's defaults are not used, because they would make each failover slower. Either timeout also
// stands in for the other one, because a slow network needs both to be longer.
func setElectionTimeouts(o *quorum.Options, c *config.Config) {
	explicit := func(name string) time.Duration {
		if c.Source(name) == config.Default {
			return 0
		}
		return deadline.Milliseconds(c.Int64(name))
	}
	fetch := explicit("controller.quorum.fetch.timeout.ms")
	election := explicit("controller.quorum.election.timeout.ms")
	o.LeaderTimeout = cmp.Or(fetch, election)
	o.ElectionTimeout = cmp.Or(election, min(fetch, time.Second))
	o.ElectionBackoff = explicit("controller.quorum.election.backoff.max.ms")
}
