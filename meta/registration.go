package meta

import (
	"maps"
	"slices"
	"strconv"

	"github.com/millrace/millrace/wire"
)

// Registration is the request of a broker to join the cluster.
type Registration struct {
	ClusterID string
	// Broker holds ID, Incarnation, Endpoints, Rack, Directories, Cordoned, InterBroker and
	// Defaults. The controller sets the other fields.
	Broker Broker

	// PreviousEpoch is the broker epoch of the previous incarnation, as stored in the log
	// directory. -1 means that none is stored. A broker stores its epoch before it serves, and
	// after it has synced all records that it found at its start. Otherwise a topic that became
	// durable in the meantime could lose records that were only in memory.
	//
	// Intact states that the previous incarnation has lost nothing. It ended cleanly, or the page
	// cache has survived.
	PreviousEpoch int64
	Intact        bool
	// StoppedCleanly states that the previous incarnation has flushed all its records before it ended.
	StoppedCleanly bool `json:",omitempty"`

	// Missing states that the broker could not open one of its directories. Replicas in directories
	// that are not in Broker.Directories may come back with it.
	Missing bool `json:",omitempty"`

	// Copied states that the directories are copies that were not made after a clean stop, or that a
	// journal is damaged. The previous incarnation may have acknowledged records that they lack.
	Copied bool `json:",omitempty"`

	Level int16 `json:",omitempty"` // newest level that the broker knows; 0 in release 0.1.0
	// KnowsDefaults states that the broker follows Image.ReplicatesByDefault.
	KnowsDefaults bool `json:",omitempty"`
}

// BrokerRegistration decides on a broker that joins or comes back. A new incarnation gets a new
// broker epoch, which is the offset of its record. It is fenced until a heartbeat shows that it has
// caught up.
//
// The broker leaves every ISR. It stays eligible to lead only where it can prove that it has all
// acknowledged records (KIP-966). If the same incarnation registers again, it keeps its epoch, so a
// broker may repeat the request.
func BrokerRegistration(im *Image, s *Sessions, r *Registration, now int64, rules *Rules) ([]Record, error) {
	if r.ClusterID != im.ClusterID() {
		return nil, refused(wire.InconsistentClusterID, "Expected cluster ID %s, but got cluster ID %s", im.ClusterID(), r.ClusterID)
	}
	b := r.Broker
	if b.ID < 0 || b.Incarnation.IsZero() {
		return nil, refused(wire.InvalidRegistration, "Broker %d with incarnation %s: the id must not be negative, the incarnation not zero",
			b.ID, b.Incarnation)
	}
	if err := checkLevel(im, r); err != nil {
		return nil, err
	}
	if err := checkDefaults(im, r); err != nil {
		return nil, err
	}
	var first []Record
	if b.InterBroker != "" {
		var ok bool
		if first, ok = NeedLevel(im, ControllerLevel); !ok {
			return nil, LevelTooLow(im.Level(), "Replication over inter.broker.listener.name")
		}
	} else if im.Level() < ControllerLevel {
		b.Defaults = nil
	}
	was := im.Broker(b.ID)
	again := was != nil && was.Incarnation == b.Incarnation
	if was != nil && !again && was.ShutdownOffset == 0 && s.live(was, now) {
		return nil, refused(wire.DuplicateBrokerRegistration, "Another broker is registered with that broker id. If the broker was recently restarted "+
			"this should self-resolve once the heartbeat manager expires the broker's session.")
	}
	if err := checkDirectories(im, &b); err != nil {
		return nil, err
	}
	if again {
		// Replicas in a removed directory would have to be checked.
		if !slices.Equal(was.Directories, b.Directories) {
			return nil, refused(wire.InvalidRegistration,
				"Broker %d has other directories than when its incarnation %s registered. Restart the broker to change them", b.ID, b.Incarnation)
		}
		b.Epoch = was.Epoch
		b.Fenced = was.Fenced
		b.ShutdownOffset = was.ShutdownOffset
		b.Cordoned = was.Cordoned
		if was.sameAs(&b) {
			return nil, nil
		}
		return append(first, BrokerRegistrationRecord{b}), nil
	}
	if im.Controller(b.ID) != nil { // the node has got the broker role
		first = append(first, UnregisterControllerRecord{b.ID})
	}
	b.Cordoned = registeredCordons(im, &b)
	b.Epoch = 0
	b.Fenced = true
	b.ShutdownOffset = 0
	return slices.Concat(first, changesOnReturn(im, s, r, now, rules), []Record{BrokerRegistrationRecord{b}}), nil
}

// CheckNoOtherProcess returns an error if the broker with that id runs in another incarnation. A copy
// of a node must neither take its address nor its place in the quorum.
func CheckNoOtherProcess(im *Image, s *Sessions, id int32, incarnation wire.UUID, now int64) error {
	if b := im.Broker(id); b != nil && b.Incarnation != incarnation && b.ShutdownOffset == 0 && s.live(b, now) {
		return refused(wire.DuplicateBrokerRegistration, "Another process runs as node %d and sends heartbeats. Stop it, or use another node.id", id)
	}
	return nil
}

func (b *Broker) sameAs(other *Broker) bool {
	return b.Rack == other.Rack && slices.Equal(b.Endpoints, other.Endpoints) && b.InterBroker == other.InterBroker && maps.Equal(b.Defaults, other.Defaults)
}

// firstDirectory is the lowest valid directory id. Kafka reserves the 100 ids below it for states
// such as unassigned and lost.
var firstDirectory = wire.UUID{15: 100}

func checkDirectories(im *Image, b *Broker) error {
	if len(b.Directories) == 0 {
		return refused(wire.InvalidRegistration, "No directories specified in request")
	}
	for i, dir := range b.Directories {
		if compare(dir, firstDirectory) < 0 {
			return refused(wire.InvalidRegistration, "Reserved directory ID in request")
		}
		if slices.Contains(b.Directories[:i], dir) {
			return refused(wire.InvalidRegistration, "Duplicate directory ID in request")
		}
		var err error
		im.EachBroker(func(other *Broker) bool {
			if other.ID != b.ID && slices.Contains(other.Directories, dir) {
				err = refused(wire.InvalidRegistration, "Broker %d is already registered with directory %s", other.ID, dir)
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// changesOnReturn returns the changes of partitions with a replica on a broker that returns in a
// new incarnation. The broker leaves every ISR. It stays eligible to lead if its replica has all
// records that it ever acknowledged:
//
//   - A replica in an intact directory has them.
//   - After a power cut, a replica has them if the topic was durable during the whole previous
//     incarnation.
//   - A replica in an older copy of the directory, or in a new directory, does not have them.
//   - A replica in a copy from the previous incarnation may lack them. It stays eligible only if no
//     other replica is, so that a cluster whose nodes were all copied after a crash has leaders.
//     The same applies to the replicas of a broker with a damaged journal.
//
// A replica that was allowed to flush late stays eligible after a crash, but as a suspect.
//
// If the directory of a replica is unknown, all directories of the broker must still be there.
func changesOnReturn(im *Image, s *Sessions, r *Registration, now int64, rules *Rules) []Record {
	b, was := &r.Broker, im.Broker(r.Broker.ID)
	alive := func(id int32) bool { return im.Broker(id) != nil && s.live(im.Broker(id), now) }
	same := was != nil && r.PreviousEpoch == was.Epoch
	gone := func(dir wire.UUID) bool { return !slices.Contains(b.Directories, dir) }
	someGone := was != nil && slices.ContainsFunc(was.Directories, gone)
	leave := leaveISR(im, b.ID)
	var chooser directoryChooser
	// Only the returning broker needs a directory, because no other broker gets a new replica.
	directory := func(int32) wire.UUID { return chooser.chooseFrom(im, b) }
	return im.sweep(rules, noLimit, func(p *Partition) bool { return contains(p.Replicas, b.ID) }, func(c *change) {
		leave(c)
		// The returning broker may be the one that has all records.
		if c.was.Leader == NoLeader && c.election == unclean {
			c.election = online
		}
		c.directory = directory
		c.wiped, c.restored = someGone, was != nil && !same
		if len(c.was.Dirs) > 0 {
			if dir := c.was.Dirs[slices.Index(c.was.Replicas, b.ID)]; !dir.IsZero() {
				c.wiped = gone(dir) && !r.Missing
			}
		}
		doubted := r.Copied && len(minus(c.was.ISR, b.ID))+len(minus(c.was.ELR, b.ID)) > 0
		if c.wiped || !same || doubted || (!r.Intact && !c.wasDurableDuring(was)) {
			c.lost = b.ID
		}
		if c.lost == b.ID || r.Copied {
			c.forgot = b.ID
		}
		c.doubtRestarted(b.ID, alive)
		c.keepEligible([]int32{b.ID}, s)
		c.comparison.Unrestarted = minus(c.comparison.Unrestarted, b.ID)
		if !r.StoppedCleanly {
			c.suspectCrashed(b.ID)
		}
	})
}

// UnregisterBroker removes a broker that will not come back. If it does come back, it joins as a
// new broker. Its replicas stay assigned, but lead nothing.
//
// A broker that is not fenced is running. The request is then refused, unless the broker is cordoned
// and has neither a replica nor a vote. Kafka removes any running broker, and records that only this
// broker has are then unavailable until it restarts.
//
// The cordon and the listeners of run time end with the registration. So a new broker with the same id
// gets replicas, and advertises its own addresses.
func UnregisterBroker(im *Image, id int32, rules *Rules) ([]Record, error) {
	b := im.Broker(id)
	if n := im.Node(id); b == nil && n != nil && !n.Votes && im.Controller(id) == nil { // it was unregistered while it had a vote
		return []Record{RemoveNodeRecord{id}}, nil
	}
	if b == nil {
		return nil, refused(wire.BrokerIDNotRegistered, "Broker ID %d is not currently registered", id)
	}
	if !b.Fenced && !im.drained(id) {
		return nil, refused(wire.InvalidRequest, "Broker %d is running: it can be unregistered when it has been stopped, and is fenced", id)
	}
	rs := removeBroker(im, b, rules)
	if n := im.Node(id); n != nil && !n.Votes { // a voter is removed by RemoveVoter
		rs = append(rs, RemoveNodeRecord{id})
	}
	return rs, nil
}

// removeBroker returns the records that end the registration of a broker.
func removeBroker(im *Image, b *Broker, rules *Rules) []Record {
	id := b.ID
	eligible := func(p *Partition) bool { return contains(p.ELR, id) }
	rs := im.sweep(rules, noLimit, eligible, func(c *change) { c.lost = id })
	own := Resource{BrokerResource, strconv.Itoa(int(id))}
	for _, name := range append([]string{CordonSetting}, listenerSettings[:]...) {
		if _, set := im.Config(own)[name]; set {
			rs = append(rs, ConfigRecord{Resource: own, Name: name, Remove: true})
		}
	}
	return append(rs, UnregisterBrokerRecord{id, b.Epoch})
}
