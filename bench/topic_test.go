package bench

import (
	"context"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A request to a broker that has ended would delay the error message by seconds.
func TestTopicOfAnEndedBrokerIsNotDeleted(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never answers
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	run, cancel := context.WithCancelCause(t.Context())
	cancel(ErrBrokerEnded)
	topic := &testTopic{names: []string{"t"}, made: true, client: client, admin: kadm.NewClient(client)}
	if err := topic.cleanUp(run); err != nil {
		t.Error(err)
	}
}
