package moves

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestElectionRefusals(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{kerr.PreferredLeaderNotAvailable, "PREFERRED_LEADER_NOT_AVAILABLE: the broker of the preferred replica is down or demoted, " +
			"its disk is full, or the replica is not in sync"},
		{kerr.UnknownTopicOrPartition, "UNKNOWN_TOPIC_OR_PARTITION: gone"},
	} {
		if got := electionRefusal(kadm.ElectLeadersResult{Err: c.err, ErrMessage: "gone"}); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
