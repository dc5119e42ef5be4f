package member

import (
	"encoding/json"

	"github.com/millrace/millrace/internal/cluster/walltime"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
)

const (
	// clocksEvery is the number of heartbeats between two questions for the time of the other nodes.
	// A node that does not trust its clock asks at each doubtfulClocksEvery.
	clocksEvery         = 30
	doubtfulClocksEvery = 3
	// eagerClockTicks is the number of ticks after the start at each of which such a node asks. So it
	// knows the time of the majority before it writes a timestamp for a client.
	eagerClockTicks = 100
	// mostClocks limits the nodes that are asked, unless there are more voters.
	mostClocks = 7
)

// compareClocks asks the voters and some observers for their time. Controllers send no heartbeats, and
// observers get none, so the question is a request of its own.
func (m *Member) compareClocks(count int) {
	if count%doubtfulClocksEvery != 0 && count > eagerClockTicks {
		return
	}
	im := m.image()
	if im.NodeCount() == 0 || (count%clocksEvery != 0 && m.o.Clock.MayExpire()) {
		return
	}
	members := map[int32]bool{m.id: false}
	observers := mostClocks - im.VoterCount()
	im.EachNode(func(n *meta.Node) bool {
		if !n.Votes {
			observers--
		}
		if n.Votes || observers >= 0 {
			members[n.ID] = n.Votes
		}
		return true
	})
	m.o.Clock.SetMembers(members)
	question := (&controllerRequest{Time: true}).encode()
	for id := range members {
		l := m.Links.to(id)
		if l == nil {
			continue
		}
		note := m.o.Clock.Ask(id)
		l.ask.Call(nodecall.Controller, question, func(response []byte, err error) {
			var b struct{ Time walltime.Reading } // An older release responds without it.
			if err == nil && json.Unmarshal(response, &b) == nil {
				note(b.Time)
			}
		})
	}
}
