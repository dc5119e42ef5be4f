package broker

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Kafka's settings for flushes, of a topic or of the broker, apply beside millrace.durability=os.
func TestFlushSettingsApplyBesideDurabilityOS(t *testing.T) {
	t.Parallel()
	const (
		never           = "never"
		beforeTheAnswer = "before the answer"
		later           = "later"
	)
	for _, test := range []struct {
		broker, topic string
		flushed       string // when the second record is
	}{
		{"", "", never},
		{"", "flush.messages=1", beforeTheAnswer},
		{"", "flush.ms=0", beforeTheAnswer},
		{"log.flush.interval.messages=1", "", beforeTheAnswer},
		{"log.flush.interval.messages=1", "flush.messages=3", never},
		{"", "flush.messages=2", later},
		{"", "flush.ms=100", later},
		{"", "flush.ms=1000", later},
		{"log.flush.interval.ms=1500", "", later},
		{"log.flush.scheduler.interval.ms=100", "", later},
		{"", "flush.ms=3600000", never},
	} {
		t.Run(test.broker+","+test.topic, func(t *testing.T) {
			t.Parallel()
			with := func(setting string) []string {
				if setting == "" {
					return []string{"millrace.durability=os"}
				}
				return []string{"millrace.durability=os", setting}
			}
			n := startNode(t, with(test.broker)...)
			createTopic(t, n, "t", 1, strings.Split(strings.Join(with(test.topic), "="), "=")...)
			c := dial(t, n)
			for range 2 {
				r := ask[*kmsg.ProduceResponse](c, produceRequest(9, -1, "t", wire.UUID{}, 0, batchOf(t, record.None, "v")))
				if code := r.Topics[0].Partitions[0].ErrorCode; code != 0 {
					t.Fatalf("code %d", code)
				}
			}
			log := n.broker.table.Lookup("t", 0).Log()
			flushed := func() bool { return log.FlushedTo() == 2 }
			switch test.flushed {
			case later:
				wait.For(t, "the flush", flushed)
			case never:
				n.Tick()
			}
			if flushed() != (test.flushed != never) {
				t.Errorf("flushed to %d of 2, want: %s", log.FlushedTo(), test.flushed)
			}
		})
	}
}
