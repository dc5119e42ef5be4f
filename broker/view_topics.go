package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
)

// PartitionStats has the state of a partition, or the sum of several. This broker has a replica of
// it, or the partition has no leader. If another broker is the leader, only Index, Leader, Here,
// Unusable, Damaged, Size and Counts are set, because the leader reports the rest.
type PartitionStats struct {
	Index           int32
	Leader          int32 // broker ID or meta.NoLeader
	Led             int   // 1: this broker is the leader and its log works
	Leaderless      int   // 1: there is no leader, and this broker is the active controller
	Here            int   // 1: this broker has a replica
	Unusable        int   // 1: this broker's replica is damaged or its log directory is offline
	Damaged         int   // 1: this broker's replica has damage that is not healed
	Replicas, InISR int
	Lasting         int // replicas without those that a reassignment adds
	Preferred       int // 1: the first replica is the leader; in a sum, of every partition
	OutOfSync       int // 1: a replica is not in the ISR
	UnderReplicated int // 1: the ISR is smaller than Lasting
	UnderMinISR     int
	AtMinISR        int
	LateTransaction int   // 1: a transaction is open for too long
	Visible         int64 // high watermark
	LogStart        int64
	Size            int64 // bytes of the log on this broker
	Counts          Counts
	// Tiered is 1 for a partition of a tiered topic. The other two describe its part in the bucket.
	Tiered, RemoteSegments int
	RemoteSize             int64
}

// Counts has the traffic of partitions.
type Counts = replica.Counts

// TopicStats has the partitions of a topic that this broker reports. Only the leader reports a
// partition, so a sum over all brokers counts it once. The active controller reports partitions
// without a leader.
type TopicStats struct {
	Name       string
	Durability string
	Led        int              // number of partitions, same as Sum.Led
	Sum        PartitionStats   // sum of Partitions
	Partitions []PartitionStats // partitions by index; nil if they were not requested
}

// Topics calls f for every topic with partitions to report, in the order of their names. t is valid
// until f returns.
func (v View) Topics(partitions bool, f func(t *TopicStats)) {
	n := v.n
	im, controls := n.image(), n.quorum.Leader() == n.id
	now, late := n.wall(), n.config.Int64("transaction.max.timeout.ms")+lateTransactionMs
	var t TopicStats
	im.EachTopic(func(is *meta.Topic) bool {
		topic := n.table.TopicByID(is.ID)
		if topic == nil {
			return true // the topic is being created or deleted
		}
		c := topic.Config()
		t = TopicStats{Name: is.Name, Durability: c.Durability.String(), Sum: PartitionStats{Index: -1, Leader: -1, Preferred: 1}, Partitions: t.Partitions[:0]}
		for i := range is.Partitions {
			m := &is.Partitions[i]
			one := PartitionStats{Index: int32(i), Leader: m.Leader, Preferred: 1}
			p, _ := topic.Partition(int32(i))
			usable := p != nil && !p.Log().Failed()
			if p != nil {
				one.Here = 1
				one.Unusable = oneIf(!usable)
				one.Damaged = oneIf(p.Log().Damaged())
				one.Counts = p.Counts()
			}
			if usable {
				one.Size = p.Log().Size()
			}
			if m.Leader == n.id && one.Unusable == 1 {
				one.Leader = meta.NoLeader // as in Metadata; a single node stays the leader in its image
			}
			switch {
			case one.Leader == meta.NoLeader && controls:
				one.Leaderless = 1
				one.place(m)
			case usable && leads(p):
				one.Led = 1
				one.place(m)
				one.lead(p, m, int(c.MinInsyncReplicas))
				one.LateTransaction = oneIf(!hasOnlySourceProducers(is.Copy) && p.Log().HasLateTransaction(now, late))
				one.Tiered = oneIf(c.Tiered)
				one.RemoteSegments = p.RemoteList().Len()
				one.RemoteSize = p.RemoteList().Bytes()
			case p == nil:
				continue
			}
			t.Sum.Add(&one)
			if partitions {
				t.Partitions = append(t.Partitions, one)
			}
		}
		t.Led = t.Sum.Led
		if t.Sum.Here+t.Sum.Leaderless > 0 {
			f(&t)
		}
		return true
	})
}

// lateTransactionMs is the time by which a transaction may exceed transaction.max.timeout.ms before
// it counts as late. The coordinator should have aborted it by then.
const lateTransactionMs = 5 * 60 * 1000

func leads(p *replica.Partition) bool {
	_, leads := p.Leads()
	return leads
}

// place sets the fields that come from the cluster image.
func (s *PartitionStats) place(m *meta.Partition) {
	s.Replicas = len(m.Replicas)
	s.InISR = len(m.ISR)
	s.Lasting = len(m.Replicas)
	if m.Reassignment != nil {
		s.Lasting -= len(m.Reassignment.Adding)
	}
	s.Preferred = oneIf(s.Replicas > 0 && m.Replicas[0] == m.Leader)
	s.OutOfSync = oneIf(s.InISR < s.Replicas)
}

// lead sets the fields that only the leader knows. minISR is the topic's min.insync.replicas.
func (s *PartitionStats) lead(p *replica.Partition, m *meta.Partition, minISR int) {
	least := m.MinISR(minISR)
	s.UnderReplicated = oneIf(s.InISR < s.Lasting)
	s.UnderMinISR = oneIf(s.InISR < least)
	s.AtMinISR = oneIf(s.InISR == least)
	s.Visible, s.LogStart = p.Visible(), p.LogStart()
}

func oneIf(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// Add adds o to s.
func (s *PartitionStats) Add(o *PartitionStats) {
	s.Led += o.Led
	s.Leaderless += o.Leaderless
	s.Here += o.Here
	s.Unusable += o.Unusable
	s.Damaged += o.Damaged
	s.Replicas += o.Replicas
	s.InISR += o.InISR
	s.Lasting += o.Lasting
	s.Preferred = min(s.Preferred, o.Preferred)
	s.OutOfSync += o.OutOfSync
	s.UnderReplicated += o.UnderReplicated
	s.UnderMinISR += o.UnderMinISR
	s.AtMinISR += o.AtMinISR
	s.LateTransaction += o.LateTransaction
	s.Visible += o.Visible
	s.LogStart += o.LogStart
	s.Size += o.Size
	s.Tiered += o.Tiered
	s.RemoteSegments += o.RemoteSegments
	s.RemoteSize += o.RemoteSize
	s.Counts.Add(&o.Counts)
}

// UnknownPartitionCounts counts requests for partitions that do not exist, and the traffic of
// deleted topics.
func (v View) UnknownPartitionCounts() Counts {
	c, unknown := v.n.table.Removed(), v.n.metrics.unknownPartitionCounts()
	c.Add(&unknown)
	return c
}

// Beside returns the same counts.
//
// Deprecated: Use UnknownPartitionCounts instead.
func (v View) Beside() Counts { return v.UnknownPartitionCounts() }
