package reach

import (
	"slices"

	"github.com/millrace/millrace/meta"
)

const (
	// probesPerLimit is the number of overlapping probes that must all fail before a path is broken, so
	// that some lost packets are not enough.
	probesPerLimit = 4
	// restAfterAnswer is the pause after a successful probe. The stall then has another cause, such as a
	// slow disk or a throttle, and may last long.
	restAfterAnswer = 2000
)

// path is the state of the probes to one node.
type path struct {
	epoch   int64 // epoch of the broker, or 0 for a separate controller
	since   int64 // time of the first probe after the last response; it may lie ahead
	probeAt int64 // time of the next probe
	broken  bool
}

// paths has the nodes that are suspected, and the brokers to which the path is broken. Only a probe ends
// the latter state, because a path that drops large packets looks healthy while it carries no records.
type paths map[int32]*path

// registrationOf returns the epoch of a broker and whether it is fenced, or zeros for another node.
func registrationOf(im *meta.Image, id int32) (epoch int64, fenced bool) {
	if b := im.Broker(id); b != nil {
		return b.Epoch, b.Fenced
	}
	return 0, false
}

// look returns the nodes to probe now, and those that have not responded for limit. A fenced broker is
// in neither list, because it has probably stopped.
func (all paths) look(im *meta.Image, suspects []int32, now, limit int64) (probe, unreachable []int32) {
	for _, id := range suspects {
		if epoch, fenced := registrationOf(im, id); all[id] == nil && !fenced {
			all[id] = &path{epoch: epoch, since: now, probeAt: now}
		}
	}
	for id, p := range all {
		epoch, fenced := registrationOf(im, id)
		suspected := !fenced && slices.Contains(suspects, id)
		remembered := p.broken && im.Broker(id) != nil
		if epoch != p.epoch || (!suspected && !remembered) {
			delete(all, id)
			continue
		}
		if fenced {
			continue
		}
		p.broken = now-p.since >= limit
		if p.broken {
			unreachable = append(unreachable, id)
		}
		if now >= p.probeAt {
			p.probeAt = now + limit/probesPerLimit
			probe = append(probe, id)
		}
	}
	slices.Sort(probe)
	slices.Sort(unreachable)
	return probe, unreachable
}

func (all paths) answered(id int32, now int64) {
	if p := all[id]; p != nil {
		*p = path{epoch: p.epoch, since: now + restAfterAnswer, probeAt: now + restAfterAnswer}
	}
}

// anySilent reports whether the probes to an unfenced broker have been without a response for a while.
func (all paths) anySilent(im *meta.Image, now int64) bool {
	for id, p := range all {
		if b := im.Broker(id); b != nil && !b.Fenced && now-p.since >= suspectAfter {
			return true
		}
	}
	return false
}
