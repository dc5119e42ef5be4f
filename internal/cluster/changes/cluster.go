package changes

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
)

func brokerName(id int32) string { return fmt.Sprint("broker ", id) }

// describeBrokers reports the brokers that are fenced, demoted or back.
func (w *Watcher) describeBrokers(old, new *meta.Image, add func(events.Event)) {
	new.EachBroker(func(is *meta.Broker) bool {
		note := func(kind events.Kind, cause, detail string) {
			add(events.Event{Kind: kind, Object: events.Object{Resource: brokerName(is.ID)}, Cause: cause, Detail: detail})
		}
		was := old.Broker(is.ID)
		if was == nil {
			w.newcomers[is.ID] = true
		}
		served := was != nil && !was.Fenced
		restarted := was != nil && was.Incarnation != is.Incarnation
		switch {
		case served && restarted:
			note(events.NodeFenced, "fenced, because it has restarted", "")
		case served && is.Fenced && is.ShutdownOffset != 0:
			note(events.NodeFenced, "fenced, because it is shutting down", "")
		case served && is.Fenced:
			note(events.NodeFenced, "fenced, because "+cmp.Or(w.takeFencing(is.ID), "it is stopping or cannot serve"), "")
		}
		if !is.Fenced && (!served || restarted) {
			w.takeFencing(is.ID) // the reason of a proposal without effect must not explain a later one
			if !w.newcomers[is.ID] {
				note(events.NodeBack, "is in service", "")
			}
		}
		if served || !is.Fenced {
			delete(w.newcomers, is.ID)
		}
		switch before, after := old.Demotion(is.ID), new.Demotion(is.ID); {
		case after.ByOperator && !before.ByOperator:
			note(events.NodeDemoted, "demoted by an operator", "")
		case after.Step > before.Step:
			note(events.NodeDemoted, "demoted, because it is slower than the others", "("+after.Cause+": "+after.Evidence+")")
		case before.Active() && !after.Active():
			note(events.NodeBack, "is no longer demoted", "")
		}
		return true
	})
}

// describePartitions reports new leaders and changes of the ISR, summed up by topic and cause.
func describePartitions(old, new *meta.Image, add func(events.Event)) {
	meta.EachTopicChange(old, new, func(before, after *meta.Topic) {
		if before == nil || after == nil {
			return
		}
		var tally events.Tally
		for i := range min(len(before.Partitions), len(after.Partitions)) {
			was, is := &before.Partitions[i], &after.Partitions[i]
			note := func(kind events.Kind, cause string) {
				tally.Add(events.Event{Kind: kind, Object: events.Object{Topic: after.Name}, Cause: cause}, int32(i))
			}
			if was.Leader != is.Leader {
				note(events.LeaderChanged, leaderCause(old, new, was, is))
			}
			for _, id := range was.ISR {
				if !slices.Contains(is.ISR, id) {
					why := cmp.Or(unavailability(old, new, is, id), "has fallen behind, or cannot reach the leader")
					note(events.ISRChanged, brokerName(id)+" left the ISR, because it "+why)
				}
			}
			for _, id := range is.ISR {
				if !slices.Contains(was.ISR, id) {
					note(events.ISRChanged, brokerName(id)+" joined the ISR")
				}
			}
		}
		tally.Drain(add)
	})
}

// leaderCause does not name the new leader, so that all partitions of a failed broker are one
// event.
func leaderCause(old, new *meta.Image, was, is *meta.Partition) string {
	switch {
	case is.LastUncleanEpoch != was.LastUncleanEpoch:
		return "an unclean election has chosen " + brokerName(is.Leader) + ", so acknowledged records may be lost"
	case was.Leader == meta.NoLeader:
		return "has a leader again"
	}
	what := "the leadership moved away from " + brokerName(was.Leader)
	if is.Leader == meta.NoLeader {
		what = "has no leader after " + brokerName(was.Leader)
	}
	switch why := unavailability(old, new, is, was.Leader); {
	case why != "":
		return what + ", which " + why
	case is.Leader == is.Replicas[0]:
		return "the leadership returned to the preferred replica"
	}
	return what
}

// unavailability returns the reason in the image why a broker no longer serves a partition, or "".
func unavailability(old, new *meta.Image, p *meta.Partition, id int32) string {
	was, is := old.Broker(id), new.Broker(id)
	switch {
	case !slices.Contains(p.Replicas, id):
		return "is no longer a replica"
	case is == nil:
		return "is unregistered"
	case was != nil && was.Incarnation != is.Incarnation:
		return "has restarted"
	case is.ShutdownOffset != 0:
		return "is shutting down"
	case is.Fenced:
		return "is fenced"
	case new.Offline(p, id):
		return "has a failed log directory"
	case new.Demotion(id).Active():
		return "is demoted"
	}
	return ""
}
