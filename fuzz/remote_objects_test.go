package fuzz

import (
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/wire/record"
)

// remoteSeed returns a segment from offset 10 on, with an aborted and an open transaction. Each
// part has three batches, whose records have values of this size.
func remoteSeed(f *testing.F, valueBytes int) (x *remote.Index, parts [][]byte) {
	builder := remote.NewBuilder(10, 1, nil)
	var part []byte
	for i := range int64(6) {
		var b record.Builder
		b.Reset(record.BuildOptions{Transactional: true, Idempotent: true, ProducerID: i / 3, BaseSequence: int32(i % 3 * 2)})
		b.Add(100*i, nil, make([]byte, valueBytes))
		b.Add(100*i+1, []byte("key"), nil)
		_, batch, err := b.Build(nil)
		if i == 2 {
			_, batch = record.AppendControl(nil, record.Marker{Timestamp: 200})
		}
		if err == nil {
			batch.Stamp(builder.End(), int32(i/2))
			err = builder.Add(batch, batch)
		}
		if err != nil {
			f.Fatal(err)
		}
		part = append(part, batch...)
		if i%3 == 2 {
			builder.EndPart(part)
			parts, part = append(parts, part), nil
		}
	}
	x, _, _ = builder.Finish([]int64{1}, 0)
	return x, parts
}

func FuzzRemoteIndex(f *testing.F) {
	x, _ := remoteSeed(f, 10)
	f.Add(x.Append(nil))
	x.Parts, x.Aborted = x.Parts[1:], nil
	f.Add(x.Append(nil))
	blind.Fuzz(f, RemoteIndex)
}

func FuzzRemotePart(f *testing.F) {
	for _, valueBytes := range []int{10, 9000} { // the second has more than one mark
		x, parts := remoteSeed(f, valueBytes)
		for i, p := range x.Parts {
			f.Add(parts[i], p.End, p.End-1, p.MaxTimestamp)
			f.Add(parts[i], p.End, p.Base, p.FirstTimestamp)
		}
	}
	blind.Fuzz(f, RemotePart)
}
