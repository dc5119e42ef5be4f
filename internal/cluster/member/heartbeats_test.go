package member

import (
	"testing"
	"time"

	"github.com/millrace/millrace/quorum"
)

func TestWhichVotersGetHeartbeats(t *testing.T) {
	const voter, beats = 2, 30
	for name, test := range map[string]struct {
		leader  int32
		session time.Duration
		want    int
	}{
		"the controller":            {voter, time.Second, beats},
		"another voter":             {1, time.Second, beats / 3},
		"during an election":        {quorum.NoLeader, time.Second, beats},
		"another voter, short time": {1, 500 * time.Millisecond, beats},
	} {
		got := 0
		for count := range beats {
			if getsHeartbeat(voter, test.leader, count, test.session) {
				got++
			}
		}
		if got != test.want {
			t.Errorf("%s gets %d of %d heartbeats, want %d", name, got, beats, test.want)
		}
	}
}
