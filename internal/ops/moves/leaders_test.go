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
			"a network path to it is broken, its disk is full, or the replica is not in sync"},
		{kerr.UnknownTopicOrPartition, "UNKNOWN_TOPIC_OR_PARTITION: gone"},
	} {
		if got := electionRefusal(kadm.ElectLeadersResult{Err: c.err, ErrMessage: "gone"}); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

func TestACancelledHandoverKeepsItsReason(t *testing.T) {
	const reason = "The leader did not hand over to broker 3 within 5000 ms"
	got := electionRefusal(kadm.ElectLeadersResult{Err: kerr.PreferredLeaderNotAvailable, ErrMessage: reason})
	if want := "PREFERRED_LEADER_NOT_AVAILABLE: " + reason; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
