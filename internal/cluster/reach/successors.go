package reach

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A replaced broker asks another node who leads its partitions now, so that it can redirect its clients.
// Otherwise a client that asks this broker for metadata would wait for its next refresh, which takes
// franz-go five seconds. Each question and each response fits into one small packet, because the path
// may drop larger ones.
const (
	questionPartitions = 40
	questionTopics     = 6
)

// Question lists partitions whose leaders a broker wants to know. The nodes exchange it as JSON.
type Question []TopicPartitions

// TopicPartitions names partitions of one topic.
type TopicPartitions struct {
	Topic      wire.UUID
	Partitions []int32
}

// Answer has the leader and the leader epoch for each partition of a Question, in its order.
type Answer [][2]int32

// Questions returns the questions about all partitions that a broker leads in an image.
func Questions(im *meta.Image, broker int32) (all []Question) {
	room := 0 // number of partitions that the last question can still take
	im.EachTopic(func(t *meta.Topic) bool {
		var led []int32
		for i := range t.Partitions {
			if t.Partitions[i].Leader == broker {
				led = append(led, int32(i))
			}
		}
		for len(led) > 0 {
			if room == 0 || len(all[len(all)-1]) == questionTopics {
				all, room = append(all, nil), questionPartitions
			}
			last, n := len(all)-1, min(room, len(led))
			all[last] = append(all[last], TopicPartitions{t.ID, led[:n]})
			led, room = led[n:], room-n
		}
		return true
	})
	return all
}

// AnswerFrom returns the leaders in an image. An unknown partition has none.
func (q Question) AnswerFrom(im *meta.Image) (a Answer) {
	for _, asked := range q {
		t := im.TopicByID(asked.Topic)
		for _, number := range asked.Partitions {
			leader := [2]int32{meta.NoLeader, -1}
			if t != nil && t.Partition(number) != nil {
				leader = [2]int32{t.Partition(number).Leader, t.Partition(number).LeaderEpoch}
			}
			a = append(a, leader)
		}
	}
	return a
}

// Successors has the leaders that another node has named.
type Successors map[partitionID][2]int32

type partitionID struct {
	topic  wire.UUID
	number int32
}

// Add notes the answer to a question.
func (s Successors) Add(q Question, a Answer) {
	for _, asked := range q {
		for _, number := range asked.Partitions[:min(len(asked.Partitions), len(a))] {
			s[partitionID{asked.Topic, number}] = a[0]
			a = a[1:]
		}
	}
}

// Update returns a partition of a topic, or a copy with its successor if that is newer.
func (s Successors) Update(t *meta.Topic, number int32) *meta.Partition {
	p := t.Partition(number)
	next, known := s[partitionID{t.ID, number}]
	if p == nil || !known || next[1] <= p.LeaderEpoch {
		return p
	}
	updated := *p
	updated.Leader, updated.LeaderEpoch = next[0], next[1]
	return &updated
}
