package reach

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestSuccessorsArriveInSmallMessages(t *testing.T) {
	b, all := newBench(t), []int32{1, 2, 3}
	var moves []meta.Record
	for i := range 40 {
		id := wire.UUID(bytes.Repeat([]byte{byte(200 + i)}, 16))
		b.apply(meta.TopicRecord{Name: fmt.Sprint("t", i), ID: id})
		for number := range int32(1 + i%2*i*i/10) {
			b.apply(meta.PartitionRecord{TopicID: id, Number: number, Partition: meta.Partition{Replicas: all, ISR: all, Leader: 1}})
			moves = append(moves, meta.PartitionChangeRecord{TopicID: id, Number: number, Leader: 2 + number%2})
		}
	}
	old, found := b.im, Successors{}
	b.apply(moves...)
	for _, q := range Questions(old, 1) {
		a := q.AnswerFrom(b.im)
		if both, _ := json.Marshal([]any{q, a}); len(both) > 1000 {
			t.Fatalf("a question and its answer have %d bytes", len(both))
		}
		found.Add(q, a)
	}
	old.EachTopic(func(topic *meta.Topic) bool {
		for number := range int32(len(topic.Partitions)) {
			if p := found.Update(topic, number); p.Leader != 2+number%2 || p.LeaderEpoch != 1 {
				t.Fatalf("%s-%d is %+v", topic.Name, number, p)
			}
		}
		return true
	})
}
