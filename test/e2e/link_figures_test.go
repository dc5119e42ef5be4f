package e2e

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
)

// The measurements in this file give the figures of docs/cluster-linking.md: make bench-link.
var linkFigures = flag.Bool("link-figures", false, "measure the throughput, the lag and the memory of a cluster link")

func TestFiguresOfALink(t *testing.T) {
	if !*linkFigures {
		t.Skip("make bench-link runs these measurements")
	}
	for _, partitions := range []int{12, 2000} {
		t.Run(fmt.Sprint("backlog-", partitions), func(t *testing.T) { measureLinkBacklog(t, partitions) })
		t.Run(fmt.Sprint("lag-", partitions), func(t *testing.T) { measureLinkLag(t, partitions) })
	}
}

// defaultCluster prepares nodes with the default settings.
func defaultCluster(t *testing.T, nodes int) *brokertest.Cluster {
	return brokertest.NewCluster(t, millrace, make([]string, nodes))
}

// produceAtPeak creates a topic and fills it as fast as possible, in batches of 64 kB.
func produceAtPeak(t *testing.T, c *brokertest.Cluster, partitions int) bench.Load {
	tool := commands(t, "-b", strings.Join(c.At.Clients, ","))
	tool.Must(0, fmt.Sprintf("topic create orders -p %d -r %d", partitions, len(c.Nodes)))
	const line = "bench run --topic orders --rate 0 --batch-records 64 -P 4 --warmup 0s --duration 6s --consume after --live off --allow-disturbed -o json"
	stdout, stderr, code := tool.Run("", strings.Fields(line)...)
	var result bench.Result
	if err := json.Unmarshal([]byte(stdout), &result); err != nil || (code != 0 && code != exitUnsound) {
		t.Fatalf("exit code %d, %v: %s", code, err, stderr)
	}
	return result.Load
}

// peakMemory returns the most private memory that a node has while work runs, in MiB.
func peakMemory(t *testing.T, c *brokertest.Cluster, work func()) (most int) {
	var sampler sync.WaitGroup
	defer sampler.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sampler.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
			for _, n := range c.Nodes {
				most = max(most, brokertest.Status(t, n.Pid(), "RssAnon")>>10)
			}
		}
	})
	work()
	return
}

// measureLinkBacklog compares a link with producers, each on a new cluster of three nodes. The time of
// the link includes its creation and that of the topic.
func measureLinkBacklog(t *testing.T, partitions int) {
	alone := defaultCluster(t, 3)
	brokertest.StartAll(alone.Nodes...)
	var produced bench.Load
	producedMemory := peakMemory(t, alone, func() { produced = produceAtPeak(t, alone, partitions) })
	brokertest.StopAll(alone.Nodes...)

	p := startLinkPair(t, defaultCluster(t, 1), defaultCluster(t, 3))
	megabytes := float64(produceAtPeak(t, p.Source, partitions).Acked) / 1000
	began := time.Now()
	copiedMemory := peakMemory(t, p.Target, func() {
		p.Tool().Must(0, "link create old -r 3 --from "+p.From())
		p.Tool().Must(0, "link wait old")
	})
	copied := megabytes / time.Since(began).Seconds()
	t.Logf("a link copies %.0f MB at %.0f MB/s in %d MiB; producers reach %.0f MB/s in %d MiB; ratio %.2f",
		megabytes, copied, copiedMemory, produced.MegabytesASecond, producedMemory, copied/produced.MegabytesASecond)
}

// measureLinkLag produces 2 MB/s at a source that is 30 ms away, and measures the time from each append
// there until a consumer of the copy has the record.
func measureLinkLag(t *testing.T, partitions int) {
	const (
		size     = 20_000
		interval = 10 * time.Millisecond
		count    = 2000
	)
	source := defaultCluster(t, 1)
	source.Set("advertised.listeners=PLAINTEXT://" + startDelayingProxy(t, source.At.Clients[0], 15*time.Millisecond))
	p := startLinkPair(t, source, defaultCluster(t, 3))
	commands(t, "-b", p.From()).Must(0, fmt.Sprint("topic create orders -c message.timestamp.type=LogAppendTime -p ", partitions))
	producer := source.Client(kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	first := make([]*kgo.Record, partitions) // these create the files of all partitions
	for i := range first {
		first[i] = kgo.StringRecord("first")
	}
	brokertest.Produce(t, producer, first...)
	p.Tool().Must(0, "link create old -r 3 --from "+p.From())
	p.AwaitState("orders", meta.Following)
	consumer := p.Target.Client(kgo.ConsumeTopics("orders"))
	lagsOf := func(records int) (lags []time.Duration) {
		for ctx := within(t, 2*wait.Limit); len(lags) < records; {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatal(err)
			}
			fetches.EachRecord(func(r *kgo.Record) { lags = append(lags, time.Since(r.Timestamp).Round(time.Millisecond)) })
		}
		slices.Sort(lags)
		return lags
	}
	lagsOf(partitions)
	var load sync.WaitGroup
	defer load.Wait()
	load.Go(func() {
		began := time.Now()
		for i := range time.Duration(count) {
			<-time.After(time.Until(began.Add(i * interval)))
			producer.Produce(t.Context(), kgo.SliceRecord(make([]byte, size)), nil)
		}
	})
	lags := lagsOf(count)
	t.Logf("lag: median %v, p99 %v, longest %v", lags[count/2], lags[count*99/100], lags[count-1])
}

// startDelayingProxy returns an address that leads to a server, with a delay in each direction.
func startDelayingProxy(t *testing.T, server string, delay time.Duration) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", server)
			if err != nil {
				near.Close()
				continue
			}
			go copyDelayed(far, near, delay)
			go copyDelayed(near, far, delay)
		}
	}()
	return listener.Addr().String()
}

func copyDelayed(to, from net.Conn, delay time.Duration) {
	type piece struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan piece, 256)
	go func() {
		defer close(inFlight)
		for buffer := make([]byte, 64<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- piece{slices.Clone(buffer[:n]), time.Now().Add(delay)}
		}
	}()
	for p := range inFlight {
		<-time.After(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			from.Close()
		}
	}
	to.Close()
}
