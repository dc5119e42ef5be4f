package groupinfo

import (
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/events"
)

// Two members have joined together at the times 100 and 300, and only the last of each pair is named.
// The unnamed member may be neither of them, but older than the events, as after a restart.
func TestOnlyAKnownJoinProvesThatARecordIsNew(t *testing.T) {
	joinAt := func(ms int64, member string) events.Event {
		return events.Event{At: time.UnixMilli(ms), Last: time.UnixMilli(ms), Count: 2, Member: member, Client: events.Client{ClientID: "c"}}
	}
	g := &Description{Members: []Member{{ID: "unnamed", ClientID: "c"}, {ID: "named", ClientID: "c"}, {ID: "unknown", ClientID: "other"}}}
	joined := joinTimes([]events.Event{joinAt(100, "former"), joinAt(300, "named")})
	for timestamp, want := range map[int64]map[string]bool{
		-1:  {"unnamed": false, "named": false, "unknown": false},
		50:  {"unnamed": false, "named": true, "unknown": false},
		200: {"unnamed": false, "named": true, "unknown": false},
		400: {"unnamed": false, "unknown": false},
	} {
		var candidates []*PartitionLag
		for _, m := range g.Members {
			candidates = append(candidates, &PartitionLag{Topic: "t", MemberID: m.ID})
		}
		q := maybeQuiet{joined: joined}
		q.choose(candidates, kadm.ListedOffsets{"t": {0: {Timestamp: timestamp}}})
		got := map[string]bool{}
		for p, isOlder := range q.olderThanMember {
			got[p.MemberID] = isOlder
		}
		if !maps.Equal(got, want) || q.latest != max(timestamp, 0) {
			t.Errorf("a record at %d: %v, and the latest timestamp is %d", timestamp, got, q.latest)
		}
	}
}
