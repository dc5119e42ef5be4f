package bench

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Part is the ledger of one shard. The shard reads records of other shards, so only Merge can find
// out whether one is missing.
type Part struct {
	Shard
	Run string `json:"run"` // the id that all shards share, in hexadecimal
	// ProducedAt is the time at which the last response arrived, and EndsAt the time at which
	// the consumers learned the end offsets. Both are on the clock that all shards share.
	ProducedAt time.Duration `json:"produced_at_ns"`
	EndsAt     time.Duration `json:"ends_at_ns"`
	Sent       []PartSent    `json:"sent"`
	Read       []PartRead    `json:"read"`
}

// PartSent holds the sequence numbers that one producer has used, by partition.
type PartSent struct {
	Producer   int         `json:"producer"`
	Partitions []Sequences `json:"partitions"`
}

// PartRead holds the sequence numbers that one group has read in one partition, by producer.
type PartRead struct {
	Group     int         `json:"group"`
	Partition int         `json:"partition"` // number of the partition among those of all topics
	ToEnd     bool        `json:"to_end"`
	Found     Verdict     `json:"found"`
	Producers []Sequences `json:"producers"`
}

// Sequences are the numbers below Next without those in Gaps. A gap holds its first number and the
// one after its last. More counts further missing numbers, for which the list had no room.
type Sequences struct {
	Next int64      `json:"next"`
	Gaps [][2]int64 `json:"gaps,omitempty"`
	More int64      `json:"more,omitempty"`
}

func sequencesOf(next int64, gaps *ranges) Sequences {
	s := Sequences{Next: next, More: gaps.more}
	for _, g := range gaps.list {
		s.Gaps = append(s.Gaps, [2]int64{g.from, g.next})
	}
	return s
}

func (s Sequences) gaps() ranges {
	r := ranges{more: s.More}
	for _, g := range s.Gaps {
		r.add(g[0], g[1])
	}
	return r
}

// part returns the ledger of this shard.
func (r *run) part() *Part {
	p := &Part{Shard: r.setup.Shard, Run: fmt.Sprintf("%016x", r.id), ProducedAt: r.producedAt, EndsAt: r.endsAt}
	for i := range p.numbers(r.producers()) {
		sent := PartSent{Producer: i}
		for _, page := range r.sentLogs[i].partitions {
			sent.Partitions = append(sent.Partitions, sequencesOf(page.next, &page.failed))
		}
		p.Sent = append(p.Sent, sent)
	}
	for _, group := range r.trackers {
		for i, t := range group {
			if !r.reads(t) {
				continue
			}
			read := PartRead{Group: t.group, Partition: i, ToEnd: t.end >= 0 && t.position.Load() >= t.end, Found: t.found}
			for _, of := range t.producers {
				read.Producers = append(read.Producers, sequencesOf(of.next, &of.missing))
			}
			p.Read = append(p.Read, read)
		}
	}
	return p
}

// checkLedger compares what all shards have sent with what all shards have read.
func checkLedger(s Spec, parts []*Part) (v Verdict, err error) {
	sent, read := map[int]PartSent{}, map[[2]int]bool{}
	var producedAt time.Duration
	for _, p := range parts {
		producedAt = max(producedAt, p.ProducedAt)
		for _, one := range p.Sent {
			sent[one.Producer] = one
		}
	}
	var logs []*sentLog
	for i := range s.topics() * s.Producers {
		if len(sent[i].Partitions) != s.Partitions {
			return v, fmt.Errorf("no result has the ledger of producer %d", i)
		}
		log := &sentLog{producer: int32(i)}
		for _, page := range sent[i].Partitions {
			log.partitions = append(log.partitions, sentPartition{next: page.Next, failed: page.gaps()})
		}
		logs = append(logs, log)
	}
	partitions := s.topics() * s.Partitions
	for _, p := range parts {
		for _, one := range p.Read {
			at := [2]int{one.Group, one.Partition}
			if read[at] || one.Group < 0 || one.Group >= s.Groups || one.Partition < 0 || one.Partition >= partitions || len(one.Producers) != s.Producers {
				return v, fmt.Errorf("the ledger of shard %v does not fit the workload", p.Shard)
			}
			read[at] = true
			t := &tracker{group: one.Group, topic: one.Partition / s.Partitions, topics: s.Topics,
				partition: int32(one.Partition % s.Partitions), found: one.Found}
			// Records that were acknowledged after the shard had stopped reading are not lost.
			if !one.ToEnd || p.EndsAt < producedAt {
				t.end = -1
			}
			for _, of := range one.Producers {
				t.producers = append(t.producers, progress{next: of.Next, missing: of.gaps()})
			}
			v.Add(t.verdict(partOf(logs, t.topic, s.Producers)))
		}
	}
	if want := s.Groups * partitions; len(read) != want {
		return v, fmt.Errorf("the results have the ledgers of %d of %d partitions", len(read), want)
	}
	return v, nil
}

// DeleteTopics deletes the topics that the shards of a run have created. shard is the result of any
// of them.
func DeleteTopics(ctx context.Context, admin *kadm.Client, shard *Result) error {
	if shard.Part == nil || shard.Spec.Topic != "" {
		return nil
	}
	run, err := strconv.ParseUint(shard.Part.Run, 16, 64)
	if err != nil {
		return fmt.Errorf("run id %q: %w", shard.Part.Run, err)
	}
	return deleteTopics(ctx, admin, topicNames(run, shard.Spec.topics()))
}
