package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The benchmarks in this file give the figures of docs/bucket.md: make bench-bucket.

// requestTime is the time that the S3 server of the benchmarks takes for each request.
const requestTime = 30 * time.Millisecond

func startWithBucket(b *testing.B, s3 *storetest.Server) *broker {
	n := newBroker(b, "--data-dir", b.TempDir(), "--port", "0")
	if s3 != nil {
		n.Env, n.Command = s3.Env(), append(n.Command, "--bucket", s3.URL("tier"))
	}
	return n.StartAndAwait()
}

// withoutParts drops the records, so that the server needs little of the processors that it shares
// with the broker.
type withoutParts struct{ objstore.Store }

func (s withoutParts) Put(ctx context.Context, name string, data []byte) error {
	if strings.HasSuffix(name, ".log") {
		return nil
	}
	return s.Store.Put(ctx, name, data)
}

// produceLatency runs 20 MB/s on a new broker, and returns the median and the p99 of produce in ms.
// Each of the four partitions closes a segment every three seconds.
func produceLatency(b *testing.B, mode string) (p50, p99 float64) {
	line := "bench run --rate 20MB/s --batch-records 16 -p 4 --warmup 4s --duration 7s --live off --allow-disturbed -o json -c segment.bytes=16777216"
	var s3 *storetest.Server
	if mode != "none" {
		s3 = storetest.NewServer(b, withoutParts{storetest.NewMemory()})
		s3.SetDelay(requestTime)
		line += " -c remote.storage.enable=true"
	}
	if mode == "hanging" { // the parts are read, and their requests get no response
		s3.SetHook(func(_ storetest.Kind, name string) error {
			if strings.HasSuffix(name, ".log") {
				<-b.Context().Done()
			}
			return nil
		})
	}
	n := startWithBucket(b, s3)
	defer n.Kill()
	stdout, stderr, code := commands(b).Run("", append(strings.Fields(line), "-b", n.Kafka)...)
	var result struct {
		Latency struct {
			Produce struct {
				P50 float64 `json:"p50_ms"`
				P99 float64 `json:"p99_ms"`
			}
		}
	}
	if err := json.Unmarshal([]byte(stdout), &result); err != nil || (code != 0 && code != 4) { // 4: the generator was late
		b.Fatalf("exit code %d, %v: %s", code, err, stderr)
	}
	if mode == "uploading" && s3.Count(storetest.Put) < 24 {
		b.Fatalf("only %d objects were uploaded", s3.Count(storetest.Put))
	}
	return result.Latency.Produce.P50, result.Latency.Produce.P99
}

// BenchmarkBucketProduce compares the latency of produce with that of a broker without a bucket. An
// iteration has one run of each kind, in changing order. The figures are the medians of the ratios.
func BenchmarkBucketProduce(b *testing.B) {
	modes := []string{"none", "uploading", "hanging"}
	ratios := map[string][]float64{}
	for b.Loop() {
		p50, p99 := map[string]float64{}, map[string]float64{}
		for _, mode := range modes {
			p50[mode], p99[mode] = produceLatency(b, mode)
		}
		for _, mode := range []string{"uploading", "hanging"} {
			ratios["p50-"+mode] = append(ratios["p50-"+mode], p50[mode]/p50["none"])
			ratios["p99-"+mode] = append(ratios["p99-"+mode], p99[mode]/p99["none"])
		}
		b.Logf("p50 %v, p99 %v", p50, p99)
		modes = append(modes[1:], modes[0])
	}
	for name, all := range ratios {
		slices.Sort(all)
		b.ReportMetric(math.Sqrt(all[len(all)/2]*all[(len(all)-1)/2]), name+"/none")
	}
}

// BenchmarkBucketCatchUp reads one partition of 1 GB that is only in the bucket, with the default
// fetch size of the Java client. It also reports by how much the broker's private memory has grown.
func BenchmarkBucketCatchUp(b *testing.B) {
	const size, topic = 1_000_000_000, "old"
	s3 := storetest.NewServer(b, nil)
	s3.SetDelay(requestTime)
	n := startWithBucket(b, s3)
	idle := brokertest.Status(b, n.Pid(), "RssAnon")
	most := idle
	sample := func() { most = max(most, brokertest.Status(b, n.Pid(), "RssAnon")) }
	admin := kadm.NewClient(n.Client())
	settings := map[string]*string{"remote.storage.enable": new("true"), "segment.bytes": new(fmt.Sprint(128 << 20)), "local.retention.bytes": new("0")}
	if _, err := admin.CreateTopic(bounded(b), 1, 1, settings, topic); err != nil {
		b.Fatal(err)
	}
	fillRaw(b, n, topic, 0, size+128<<20)
	var remote int64 // records
	wait.For(b, "the uploads", func() bool {
		sample()
		local, err := admin.ListLocalLogStartOffsets(bounded(b), topic)
		remote = local[topic][0].Offset
		return err == nil && remote*490_000 >= size
	})
	var bytes int64
	var took time.Duration
	for b.Loop() {
		n.Restart() // empties the cache
		client := n.Client(kgo.ConsumeTopics(topic), kgo.FetchMaxPartitionBytes(1<<20))
		began := time.Now()
		for next := int64(0); next < remote; sample() {
			fetches := client.PollFetches(bounded(b))
			if err := fetches.Err(); err != nil {
				b.Fatal(err)
			}
			fetches.EachRecord(func(r *kgo.Record) { next, bytes = r.Offset+1, bytes+int64(len(r.Value)) })
		}
		took += time.Since(began)
		client.Close()
	}
	b.ReportMetric(float64(bytes)/1e6/took.Seconds(), "MB/s")
	b.ReportMetric(float64(most-idle)*1024/1e6, "MB-more-memory")
}
