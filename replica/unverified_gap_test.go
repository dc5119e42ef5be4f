package replica

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

func batchAt(offset int64) record.Batch {
	var b record.Builder
	b.Reset(record.BuildOptions{})
	b.Add(1000, fmt.Append(nil, offset), []byte("v"))
	_, batch, _ := b.Build(nil)
	batch.Stamp(offset, 0)
	return batch
}

// The follower is killed after it has copied the offsets 0 and 3. Its last base offset is then right,
// lowered, raised within the leader's log, or raised beyond it.
func TestAFollowerFetchesTheBatchAfterAnUnverifiedGapAgain(t *testing.T) {
	for _, stored := range []int64{3, 2, 5, 65539} {
		x := newTrio(t)
		x.apply(topicSetting("millrace.durability", "os"))
		for id := int32(1); id <= 2; id++ {
			for _, offset := range []int64{0, 3} {
				x.whenReady(func() error { return x.partition(id).Log().AppendFollower(batchAt(offset), x.now) })
				x.written[fmt.Sprint(offset)] = "v"
			}
		}
		x.check(x.nodes[2].dir.Close(false))
		x.work()
		f, err := x.nodes[2].disk.OpenFile("/d/t-0/00000000000000000000.log", os.O_RDWR, 0)
		x.check(err)
		_, err = f.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(stored)), int64(len(batchAt(0))))
		x.check(err)
		x.check(f.Close())

		x.start(2)
		x.whenReady(x.partition(2).Open)
		x.check(x.nodes[2].dir.Close(true)) // a clean stop verifies nothing
		x.start(2)
		var end meta.LogEnd
		x.whenReady(func() error { return x.partition(2).describeLogLocked(&end, 0) })
		if end.Epochs[0].End != stored+1 || end.Unverified != stored {
			t.Fatalf("base offset %d: the follower reports %+v", stored, end)
		}

		for _, key := range []string{"a", "b", "c"} {
			x.put(0, key, "v")
		}
		x.copy(2, 0)
		log := x.partition(2).Log()
		if _, lost := log.LostEnd(); !lost || log.LogEnd() != 1 {
			t.Errorf("base offset %d: the follower ends at %d, and knows that it is no witness: %v", stored, log.LogEnd(), lost)
		}
		x.copy(2, everything)
		x.compare(2)
		s, err := log.Read(1, log.LogEnd(), 0, true, true)
		x.check(err)
		if got, err := bytesOf(s); err != nil || !bytes.Equal(got, batchAt(3)) {
			t.Errorf("base offset %d: the second batch is %x: %v", stored, got, err)
		}
		s.Release()
	}
}
