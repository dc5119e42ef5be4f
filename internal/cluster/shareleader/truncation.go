package shareleader

import (
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// truncate makes the share coordinator forget the records that lie behind the end of the leader
// epoch of known, because the log has lost them (share.Truncation). It then reads the state.
func (p *partition) truncate(known share.State, r *retry, then func(stored share.State)) {
	end, err := int64(-1), p.log.Open() // a log knows its end only when it is open
	if err == nil {
		_, end, err = p.log.EpochEnd(known.LeaderEpoch, p.leaderEpoch)
	}
	switch {
	case !p.leads():
		p.drop(wire.NotLeaderOrFollower)
	case isWait(err):
		if !p.again(r, func() { p.truncate(known, r, then) }) {
			p.drop(wire.NotLeaderOrFollower)
		}
	case err != nil:
		p.drop(p.log.Lost(err))
	case end < 0:
		p.read(then)
	default:
		p.ask(share.OpWrite, share.Truncation(known, end), func(share.State) {
			p.read(func(stored share.State) {
				if stored.StateEpoch == known.StateEpoch && stored.Start < known.Start {
					p.l.o.Log.Warn("the log has lost records that a share group has got, so the group goes back", "group", p.key.Group,
						"topic", p.log.Topic.Name, "partition", p.key.Index, "from", known.Start, "to", stored.Start)
				}
				then(stored)
			})
		})
	}
}

// compareWithLogEnd continues a load with the result of its read. A single node keeps its leader
// epochs in a clean restart, so only the end of the log shows a loss in between.
func (p *partition) compareWithLogEnd(stored share.State) {
	if stored.End() <= p.log.Log().LogEnd() {
		p.begin(stored)
		return
	}
	stored.LeaderEpoch = p.leaderEpoch
	p.truncate(stored, new(retry), p.begin)
}
