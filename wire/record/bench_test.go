package record

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
)

// raw64 returns a batch of 64 KiB before compression, in the forms that clients send.
func raw64(b *testing.B) map[string]Batch {
	m := make(map[string]Batch)
	for _, codec := range codecs {
		m[codec.String()] = wrapWith(b, codec, 64<<10)
	}
	plain := m["none"]
	m["snappy raw"] = wrap(Snappy, plain.Count(), s2.EncodeSnappy(nil, plain.Records()))
	m["lz4 4 MiB blocks"] = wrap(LZ4, plain.Count(), lz4Framed(plain.Records()))
	return m
}

func BenchmarkCheck(b *testing.B) {
	for name, batch := range raw64(b) {
		for _, mode := range []string{"full", "header"} {
			b.Run(name+"/"+mode, func(b *testing.B) {
				o := limits()
				o.HeaderOnly = mode == "header"
				b.SetBytes(64 << 10)
				b.ReportAllocs()
				for b.Loop() {
					if err := batch.Check(&o); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

func BenchmarkCheckMiB(b *testing.B) {
	plain := wrapWith(b, None, 1<<20-4096)
	for name, batch := range map[string]Batch{
		"none": plain, "gzip": wrapWith(b, Gzip, 1<<20), "lz4": wrapWith(b, LZ4, 1<<20), "lz4 4 MiB blocks": wrap(LZ4, plain.Count(), lz4Framed(plain.Records())),
		"snappy raw": wrap(Snappy, plain.Count(), s2.EncodeSnappy(nil, plain.Records())), "zstd": wrapWith(b, Zstd, 1<<20),
	} {
		b.Run(name, func(b *testing.B) {
			o := limits()
			b.SetBytes(1 << 20)
			b.ReportAllocs()
			for b.Loop() {
				if err := batch.Check(&o); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkCheckKiB(b *testing.B) {
	batch := wrapWith(b, None, 1<<10)
	o := limits()
	b.SetBytes(1 << 10)
	b.ReportAllocs()
	for b.Loop() {
		if err := batch.Check(&o); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkCheap(b *testing.B) {
	for name, batch := range raw64(b) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				batch.Cheap()
			}
		})
	}
}

func BenchmarkIterate(b *testing.B) {
	for name, batch := range raw64(b) {
		b.Run(name, func(b *testing.B) {
			var it Iterator
			b.SetBytes(64 << 10)
			b.ReportAllocs()
			for b.Loop() {
				it.Reset(batch, Limits{})
				for it.Next() {
				}
				if it.Err() != nil {
					b.Fatal(it.Err())
				}
				it.Close()
			}
		})
	}
}

func BenchmarkBuild(b *testing.B) {
	value := bytes.Repeat([]byte("0123456789 "), 9)
	for _, codec := range codecs {
		b.Run(codec.String(), func(b *testing.B) {
			var w Builder
			var dst []byte
			b.SetBytes(64 << 10)
			b.ReportAllocs()
			for b.Loop() {
				w.Reset(BuildOptions{Codec: codec})
				for w.Size() < 64<<10 {
					w.Add(now, nil, value)
				}
				var err error
				if dst, _, err = w.Build(dst[:0]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkCheckText checks batches of events in JSON, which take longer to decompress than
// repetitions or random bytes.
func BenchmarkCheckText(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 1))
	words := strings.Fields("account amount archive basket billing cancel catalog change checkout client confirm courier credit customer delivery discount dispatch order package payment refund returned warehouse")
	var plain Builder
	values := make([][]byte, 60)
	for i := range values {
		values[i] = fmt.Appendf(nil, `{"time":"2026-05-17T08:%02d:%02d.%03dZ","service":"%s","event":"%s.%s","user":"%016x","amount":%d.%02d,"items":["%s","%s"],"note":"`,
			r.IntN(60), r.IntN(60), r.IntN(1000), words[r.IntN(len(words))], words[r.IntN(len(words))], words[r.IntN(len(words))], r.Uint64(), r.IntN(500), r.IntN(100), words[r.IntN(len(words))], words[r.IntN(len(words))])
		for len(values[i]) < 1000 {
			values[i] = append(append(values[i], words[r.IntN(len(words))]...), ' ')
		}
		values[i] = append(values[i], `"}`...)
	}
	build := func(codec Codec) Batch {
		plain.Reset(BuildOptions{Codec: codec})
		for _, v := range values {
			plain.Add(now, nil, v)
		}
		_, batch, err := plain.Build(nil)
		if err != nil {
			b.Fatal(err)
		}
		return batch
	}
	for name, batch := range map[string]Batch{"lz4": build(LZ4), "lz4 4 MiB blocks": wrap(LZ4, 60, lz4Framed(build(None).Records())), "zstd": build(Zstd)} {
		b.Run(name, func(b *testing.B) {
			o := limits()
			o.Quick = true
			b.SetBytes(60 << 10)
			b.ReportAllocs()
			for b.Loop() {
				if err := batch.Check(&o); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
