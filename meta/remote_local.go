package meta

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/wire"
)

// The replicas of a tiered partition have different local starts. When tiering is turned off, the
// log must begin at an offset from which all of them have it, or an election would lose records. So
// from LocalStartLevel on a list has these further facts:
//
//   - The leader raises the local start of the list before any replica applies local retention. No
//     replica deletes a record above it. The log begins there when tiering is turned off.
//   - A replica that begins above it, because it copies only the tail, says so before it does.
//     Tiering cannot be turned off while such a replica exists.

// AllReplicas is the broker of the local start that local retention has set.
const AllReplicas = -1

// LocalStartRecord sets a local start in a list that has segments. It needs LocalStartLevel.
type LocalStartRecord struct {
	TopicID   wire.UUID
	Partition int32
	Broker    int32 // a broker id, or AllReplicas
	Start     int64
}

// LocalStartChange is the request of a replica. Only the leader names AllReplicas.
type LocalStartChange struct {
	LocalStartRecord
	Generation int32 // generation of the list
}

// localStarts is the immutable part of a list that LocalStartRecord sets.
type localStarts struct {
	all  int64
	late []replicaStart // starts by broker; each is above the field all
}

type replicaStart struct {
	broker int32
	start  int64
}

// LocalStart returns the offset from which a broker has the records on its disk, as far as local
// retention keeps them. For AllReplicas it is the offset below which local retention may delete.
// known is false for a list from below LocalStartLevel, in which each replica decides alone.
func (l *RemoteList) LocalStart(broker int32) (start int64, known bool) {
	if l == nil || l.local == nil {
		return l.End(), false
	}
	start = max(l.Start, l.local.all)
	for _, r := range l.local.late {
		if r.broker == broker {
			start = max(start, r.start)
		}
	}
	return start, true
}

// withLocalStart returns the list with the start of a broker, or with a higher one for AllReplicas.
func (l *RemoteList) withLocalStart(broker int32, start int64) *RemoteList {
	c := *l
	c.local = &localStarts{}
	if l.local != nil {
		c.local = &localStarts{l.local.all, slices.Clone(l.local.late)}
	}
	s := c.local
	if broker == AllReplicas {
		s.all = max(s.all, start)
	} else {
		s.late = slices.DeleteFunc(s.late, func(r replicaStart) bool { return r.broker == broker })
		s.late = append(s.late, replicaStart{broker, start})
		slices.SortFunc(s.late, func(a, b replicaStart) int { return int(a.broker) - int(b.broker) })
	}
	s.late = slices.DeleteFunc(s.late, func(r replicaStart) bool { return r.start <= s.all })
	return &c
}

func (e *edit) setLocalStart(r LocalStartRecord) error {
	l := e.RemoteList(r.TopicID, r.Partition)
	if l == nil || r.Start > l.End() {
		return fmt.Errorf("the list of partition %d of the topic with id %s has no offset %d", r.Partition, r.TopicID, r.Start)
	}
	e.putList(l.withLocalStart(r.Broker, r.Start))
	return nil
}

// eachLocalStart calls f with the records that follow a list in a snapshot.
func (l *RemoteList) eachLocalStart(f func(Record)) {
	if l.local == nil {
		return
	}
	f(LocalStartRecord{l.TopicID, l.Partition, AllReplicas, l.local.all})
	for _, r := range l.local.late {
		f(LocalStartRecord{l.TopicID, l.Partition, r.broker, r.start})
	}
}

func (c *LocalStartChange) decide(im *Image) (Record, error) {
	l := im.RemoteList(c.TopicID, c.Partition)
	switch {
	case im.Level() < LocalStartLevel:
		return nil, refused(wire.UnsupportedVersion, "Local starts are recorded when all nodes of the cluster are upgraded.")
	case l.Len() == 0 || l.Generation != c.Generation || c.Start > l.End():
		return nil, refused(wire.InvalidUpdateVersion, "Tiering was turned off, or the records were deleted.")
	}
	was, known := l.LocalStart(c.Broker)
	if is, _ := l.withLocalStart(c.Broker, c.Start).LocalStart(c.Broker); known && is == was {
		return nil, nil
	}
	return c.LocalStartRecord, nil
}

// checkReplicasAreWhole returns the reason why the end of a topic's tiering could lose records that
// local retention keeps, or "".
func checkReplicasAreWhole(im *Image, t *Topic) (refusal string) {
	lacking := 0
	for i := range int32(len(t.Partitions)) {
		l, replicas := im.RemoteList(t.ID, i), t.Partition(i).Replicas
		all, known := l.LocalStart(AllReplicas)
		if !known && l.Len() > 0 && len(replicas) > 1 {
			return "Tiering of a topic with replicas can be turned off when all nodes of the cluster are upgraded, " +
				"because a replica may lack the older records until then. To stop the uploads now, set remote.log.copy.disable=true."
		}
		broker, latest := int32(AllReplicas), all
		for _, id := range replicas {
			if start, _ := l.LocalStart(id); start > latest {
				broker, latest = id, start
			}
		}
		if broker == AllReplicas {
			continue
		}
		lacking++
		if lacking == 1 {
			refusal = fmt.Sprintf("Tiering cannot be turned off, because broker %d lacks the offsets %d to %d of %s-%d, which local retention keeps. "+
				"To keep them, remove that replica with `millrace cluster move`, turn tiering off, and add the replica again. "+
				"If no replica has them, copy them with `millrace log mirror`. To give them up, run `millrace topic trim %[4]s:%[5]d --before %[6]d`.",
				broker, all, latest-1, t.Name, i, latest)
		}
	}
	if lacking > 1 {
		refusal += fmt.Sprintf(" Partitions with such a replica: %d.", lacking)
	}
	return refusal
}
