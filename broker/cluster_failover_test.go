package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
)

// A client asks for metadata as soon as its leader has ended. franz-go would keep a response with
// that leader for five seconds.
func TestMetadataWaitsForAFailover(t *testing.T) {
	t.Parallel()
	c := newThree(t).withoutDemotion()
	c.start(0, 1, 2)
	dead := c.leader()
	id := int32(dead + 1)
	other := c.nodes[c.other(dead)]
	started := time.Now()
	untilImage(t, other, "three brokers", func(im *meta.Image) bool { return unfenced(im) == 3 })
	wait.For(t, "lasting connections", func() bool { return time.Since(started) > 200*time.Millisecond })
	conn, request := dial(t, other), kmsg.NewPtrMetadataRequest()
	killed := time.Now()
	c.kill(dead)
	wait.For(t, "the loss of the node", func() bool { return other.broker.member.Client.FailoverPending() || other.image().Broker(id).Fenced })
	for _, b := range ask[*kmsg.MetadataResponse](conn, request).Brokers {
		// On a busy machine the wait may end at its limit.
		if after := time.Since(killed); b.NodeID == id && after < 500*time.Millisecond {
			t.Errorf("the response names broker %d, which ended %v ago", id, after)
		}
	}
}
