package record

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// eventBatches returns different batches of JSON with 16 MB in all. A benchmark that repeats one batch
// lets the CPU learn its branches, which makes a decoder look faster than it is.
func eventBatches(tb testing.TB, codec Codec, records int) (list []Batch) {
	const size = 500
	r := rand.New(rand.NewPCG(1, 1))
	words := strings.Fields("account amount archive basket billing cancel catalog change checkout client confirm courier credit customer " +
		"delivery discount dispatch order package payment refund returned transfer update upload user validate vendor voucher warehouse")
	word := func() string { return words[r.IntN(len(words))] }
	var builder Builder
	var text []byte
	for range 16e6 / size / records {
		builder.Reset(BuildOptions{Codec: codec})
		for range records {
			for len(text) < size {
				text = fmt.Appendf(text, `{"time":"2026-05-1%dT1%d:%02d:%02d.%03dZ","service":"%s","event":"%s.%s",`,
					r.IntN(10), r.IntN(10), r.IntN(60), r.IntN(60), r.IntN(1000), word(), word(), word())
				if r.IntN(3) == 0 {
					text = fmt.Appendf(text, `"session":"%016x","path":"/%s/%s","took_ms":%d,"cached":true}`, r.Uint64(), word(), word(), r.IntN(1000))
				} else {
					text = fmt.Appendf(text, `"user":"%016x-%016x","amount":%.2f,"note":"%s %s %s"}`, r.Uint64(), r.Uint64(), 100*r.Float64(), word(), word(), word())
				}
			}
			builder.Add(now, nil, text[:size])
			text = text[size:]
		}
		_, batch, err := builder.Build(nil)
		if err != nil {
			tb.Fatal(err)
		}
		list = append(list, batch)
	}
	return list
}

// BenchmarkCheckJSON checks batches as applications send them, with records of 500 bytes.
func BenchmarkCheckJSON(b *testing.B) {
	for _, codec := range []Codec{LZ4, Snappy, Zstd, Gzip} {
		for _, records := range []int{8, 100, 2000} {
			b.Run(fmt.Sprint(codec, "/", records), func(b *testing.B) {
				batches, o := eventBatches(b, codec, records), limits()
				o.MaxBytes = 0
				b.SetBytes(500 * int64(records))
				for i := 0; b.Loop(); i++ {
					if err := batches[i%len(batches)].Check(&o); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
