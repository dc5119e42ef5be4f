package broker

import (
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// A producer of the original still runs when the copy is restored. Its batch must not make the batch
// of a new producer look like a duplicate.
func TestRestoredCopyRepeatsNoProducerID(t *testing.T) {
	t.Parallel()
	clock := new(settableClock)
	original := t.TempDir()
	copied := t.TempDir()
	newProducer := func(n *Node) int64 {
		got := ask[*kmsg.InitProducerIDResponse](dial(t, n), kmsg.NewPtrInitProducerIDRequest())
		wantCode(t, got.ErrorCode, wire.None)
		return got.ProducerID
	}
	n := tryStart(t, Options{DataDir: original, Now: clock.now})
	topic := createTopic(t, n, "t", 1)
	stopNode(t, n)
	if err := os.CopyFS(copied, os.DirFS(original)); err != nil {
		t.Fatal(err)
	}
	n = tryStart(t, Options{DataDir: original, Now: clock.now})
	old := newProducer(n)
	stopNode(t, n)

	clock.set(time.Second)
	n = tryStart(t, Options{DataDir: copied, Now: clock.now})
	for offset, producer := range []int64{old, newProducer(n)} {
		var w record.Builder
		w.Reset(record.BuildOptions{Idempotent: true, ProducerID: producer})
		w.Add(clock.now(), nil, []byte("value"))
		batch, _, err := w.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		got := dial(t, n).produce(produceRequest(9, -1, "t", topic, 0, batch))
		wantCode(t, got.ErrorCode, wire.None)
		if got.BaseOffset != int64(offset) {
			t.Errorf("the batch of producer %d has offset %d, want %d", producer, got.BaseOffset, offset)
		}
	}
}
