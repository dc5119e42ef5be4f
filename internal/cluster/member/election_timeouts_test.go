package member

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/quorum"
)

func TestOnlyExplicitElectionTimeoutsApply(t *testing.T) {
	for setting, want := range map[string]string{
		"request.timeout.ms=5000":     "0s 0s 0s",
		"fetch.timeout.ms=2000":       "2s 1s 0s",
		"fetch.timeout.ms=0":          "200ms 200ms 0s",
		"election.timeout.ms=3000":    "3s 3s 0s",
		"election.backoff.max.ms=700": "0s 0s 700ms",
	} {
		c, err := config.Load("", []string{"controller.quorum." + setting})
		if err != nil {
			t.Fatal(err)
		}
		var o quorum.Options
		setElectionTimeouts(&o, c)
		if got := fmt.Sprint(o.LeaderTimeout, o.ElectionTimeout, o.ElectionBackoff); got != want {
			t.Errorf("%s gives %s, want %s", setting, got, want)
		}
	}
}
