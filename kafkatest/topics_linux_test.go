package kafkatest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestEachBrokerServesANewTopicAtOnce(t *testing.T) {
	k := Start(t, Brokers(5))
	for i := range 100 {
		topic := fmt.Sprint("t", i)
		k.CreateTopic(topic, 1)
		n := k.nodes[1+i%4]
		if _, err := offsetAt(n, topic, 0, latest); errors.Is(err, wire.UnknownTopicOrPartition) {
			t.Fatalf("broker %d does not know %s", n.id, topic)
		}
	}
}
