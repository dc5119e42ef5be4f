package ops

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/client"
)

// Node 1 has just been elected, and has heard from the observer 2.
func TestASurveyWaitsUntilTheMembersHaveFollowedANewLeader(t *testing.T) {
	for name, c := range map[string]struct {
		down      []int32
		caughtUp  *int64
		acksAfter time.Duration
		want      string
	}{
		"it has followed":         {nil, nil, 0, "true after 0s"},
		"it follows soon":         {nil, nil, 250 * time.Millisecond, "true after 300ms"},
		"its disk hangs":          {nil, nil, time.Hour, "false after 2s"},
		"its disk hung this term": {nil, new(int64(5000)), time.Hour, "false after 0s"},
		"it has stopped":          {[]int32{2}, nil, time.Hour, "false after 0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			s, err := awaitFirstAcks(t.Context(), func() (*Snapshot, error) {
				s := withVoters(surveyOf(2, nil, c.down...), 1)
				m := client.Voter{ID: 2, Lag: 1, Heard: new(time.Millisecond), CaughtUp: c.caughtUp}
				if time.Since(begin) >= c.acksAfter {
					m.Lag, m.CaughtUp = 0, new(int64(0))
				}
				s.Quorum.Observers = []client.Voter{m}
				return s, nil
			})
			if got := fmt.Sprint(s.TakesPart(*s.Member(2)), " after ", time.Since(begin)); err != nil || got != c.want {
				t.Errorf("%s: %s, %v; want %s", name, got, err, c.want)
			}
		})
	}
}
