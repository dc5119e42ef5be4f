package broker

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// useTestKeys gives the process the keys of the test server. t.Setenv would forbid t.Parallel.
var useTestKeys = sync.OnceFunc(func() {
	for _, variable := range storetest.Env() {
		name, value, _ := strings.Cut(variable, "=")
		os.Setenv(name, value)
	}
})

// newS3 returns a server, its objects without the faults, and the settings of a node that uses it.
func newS3(t *testing.T) (server *storetest.Server, objects objstore.Store, settings []string) {
	useTestKeys()
	objects = storetest.NewMemory()
	server = storetest.NewServer(t, objects)
	return server, objects, []string{"millrace.bucket=" + server.URL("p"), "millrace.bucket.endpoint=" + server.Endpoint, "millrace.bucket.region=test"}
}

// bucketNode is a single node with a bucket. Its parts have 4 KiB, which are seven wideValues, and
// a fetch waits for its download.
type bucketNode struct {
	*Node
	t         *testing.T
	c         *rawClient
	server    *storetest.Server // nil for a directory
	root      string            // root of a bucket that is a directory
	objects   objstore.Store
	options   Options
	settings  []string
	logged    logText
	clock     settableClock
	skip      atomic.Int64              // ms on the monotonic clock
	stoppedAt atomic.Pointer[time.Time] // the monotonic clock stands still since then; nil: it runs
}

func (b *bucketNode) skipped() int64 {
	if at := b.stoppedAt.Load(); at != nil {
		return b.skip.Load() - time.Since(*at).Milliseconds()
	}
	return b.skip.Load()
}

func startOnS3(t *testing.T, o Options, settings ...string) *bucketNode {
	b := &bucketNode{t: t}
	b.server, b.objects, b.settings = newS3(t)
	return b.begin(o, settings)
}

func startOnDirectory(t *testing.T, o Options, settings ...string) *bucketNode {
	b := &bucketNode{t: t, root: t.TempDir()}
	b.objects, b.settings = objstore.NewDir(vfs.OS, b.root), []string{"millrace.bucket=file://" + b.root}
	return b.begin(o, settings)
}

func (b *bucketNode) begin(o Options, settings []string) *bucketNode {
	if o.DataDir == "" {
		o.DataDir = b.t.TempDir()
	}
	if o.partBytes == 0 {
		o.partBytes = 4 << 10
	}
	o.Log = slog.New(slog.NewTextHandler(&b.logged, nil))
	o.Now = b.clock.now
	o.skipped = b.skipped
	b.options, b.settings = o, slices.Concat(b.settings, fewShards, []string{"remote.fetch.max.wait.ms=60000"}, settings)
	b.start()
	return b
}

func (b *bucketNode) start() {
	b.t.Helper()
	b.Node = tryStart(b.t, b.options, b.settings...)
	b.c = dial(b.t, b.Node)
}

// onlyInBucket has the settings of a topic that keeps no uploaded segment on the disk.
var onlyInBucket = []string{"remote.storage.enable=true", "local.retention.bytes=0", "retention.ms=-1"}

// create creates a topic whose appends need no flush. Settings have the form key=value.
func (b *bucketNode) create(name string, partitions int32, settings ...string) wire.UUID {
	b.t.Helper()
	mustCreateCopies(b.t, b.Node, createRequest(7, newTopic(name, partitions, 1, append([]string{"millrace.durability=os"}, settings...)...)))
	untilImageHas(b.t, b.Node)
	return b.image().TopicByName(name).ID
}

// untilImageHas waits until the partitions have the newest image.
func untilImageHas(t *testing.T, n *Node) {
	t.Helper()
	wait.For(t, "the newest image", func() bool { return n.broker.member.Applied() == n.image() })
}

// alter changes settings of a topic, or without a topic those of all brokers.
func (b *bucketNode) alter(topic string, changes ...string) {
	b.t.Helper()
	kind := kmsg.ConfigResourceTypeTopic
	if topic == "" {
		kind = kmsg.ConfigResourceTypeBroker
	}
	if codes := changeConfigs(dial(b.t, b.Node), 1, false, incremental(kind, topic, changes...)); codes[0] != wire.None {
		b.t.Fatalf("%v: %v", changes, codes)
	}
	untilImageHas(b.t, b.Node)
}

func (b *bucketNode) partition(topic string, index int32) *replica.Partition {
	return b.broker.table.Lookup(topic, index)
}

// wideValue gives a batch of wideBatch bytes.
func wideValue(i int) string { return value(i) + strings.Repeat("x", 488) }

const wideBatch = 570

func wideValues(from, to int) (values []string) {
	for i := from; i < to; i++ {
		values = append(values, wideValue(i))
	}
	return values
}

// roll closes the active segment of each partition.
func (b *bucketNode) roll(topic string) {
	b.t.Helper()
	for i := range b.broker.table.Topic(topic).Partitions() {
		if err := b.partition(topic, i).Log().Roll(); err != nil {
			b.t.Fatal(err)
		}
	}
}

// addSegments appends closed segments of wideValues to partition 0, whose numbers are their
// offsets.
func (b *bucketNode) addSegments(topic string, segments, batchesEach int) {
	b.t.Helper()
	for range segments {
		from := int(b.partition(topic, 0).Log().LogEnd())
		fill(b.c, topic, 0, wideValues(from, from+batchesEach)...)
		b.roll(topic)
	}
}

// until waits for a condition, while the tiered storage works without its pauses.
func (b *bucketNode) until(what string, done func() bool) {
	b.t.Helper()
	wait.For(b.t, what, func() bool {
		b.broker.tier.Tick()
		return done()
	})
}

// offload waits until all records of a topic are only in the bucket.
func (b *bucketNode) offload(topic string) {
	b.t.Helper()
	b.roll(topic)
	for i := range b.broker.table.Topic(topic).Partitions() {
		p := b.partition(topic, i)
		b.until("the upload and the local retention", func() bool { return p.Log().LogStart() == p.Log().LogEnd() })
	}
}

// offloaded creates a topic with one partition whose segments are only in the bucket.
func (b *bucketNode) offloaded(topic string, segments, batchesEach int) wire.UUID {
	b.t.Helper()
	id := b.create(topic, 1, onlyInBucket...)
	b.addSegments(topic, segments, batchesEach)
	b.offload(topic)
	return id
}

// names returns the sorted names of the objects of a topic that end with a suffix.
func (b *bucketNode) names(topic, suffix string) (names []string) {
	b.t.Helper()
	if err := b.objects.List(testContext(b.t), "", func(o objstore.Object) error {
		if strings.Contains(o.Name, "/topics/"+topic+"-") && strings.HasSuffix(o.Name, suffix) {
			names = append(names, o.Name)
		}
		return nil
	}); err != nil {
		b.t.Fatal(err)
	}
	slices.Sort(names)
	return names
}

// getLog records the GETs of segments.
type getLog struct {
	mu    sync.Mutex
	names []string
}

func (b *bucketNode) recordGets() *getLog {
	l := new(getLog)
	b.server.SetHook(func(kind storetest.Kind, name string) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if kind == storetest.Get && strings.Contains(name, "/topics/") {
			l.names = append(l.names, name)
		}
		return nil
	})
	return l
}

func (l *getLog) count(suffix string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range l.names {
		n += oneIf(strings.HasSuffix(name, suffix))
	}
	return n
}

func (b *bucketNode) cacheFiles() []string {
	files, _ := filepath.Glob(filepath.Join(b.options.DataDir, "millrace-cache-*"))
	return files
}

// oneBatch returns a fetch without a wait for the batch at an offset.
func oneBatch(topic string, partition int32, offset int64) *kmsg.FetchRequest {
	r := fetchRequest(12, topic, wire.UUID{}, partition, offset)
	r.Topics[0].Partitions[0].PartitionMaxBytes = 1
	return r
}

// fetchSome repeats a fetch while it gets neither records nor an error below the end of the log.
func (c *rawClient) fetchSome(r *kmsg.FetchRequest) (p kmsg.FetchResponseTopicPartition) {
	c.t.Helper()
	wait.For(c.t, "records or an error", func() bool {
		p = c.fetch(r)
		return len(p.RecordBatches) > 0 || p.ErrorCode != 0 || p.DivergingEpoch.Epoch >= 0 || r.Topics[0].Partitions[0].FetchOffset >= p.HighWatermark
	})
	return p
}

// wantWide reads partition 0 and expects the wideValues of these offsets.
func (c *rawClient) wantWide(topic string, from, to int) {
	c.t.Helper()
	for from < to {
		p := c.fetchSome(fetchRequest(12, topic, wire.UUID{}, 0, int64(from)))
		got, _ := valuesOf(c.t, p.RecordBatches)
		if len(got) == 0 || !slices.Equal(got, wideValues(from, from+len(got))) {
			c.t.Fatalf("at offset %d: %v, %.12q", from, wire.Code(p.ErrorCode), got)
		}
		from += len(got)
	}
}

// places returns four offsets of partition 0: the log start, the local start, the first record to
// upload or -1, and the end.
func (c *rawClient) places(topic string) string {
	c.t.Helper()
	var offsets []any
	for _, timestamp := range []int64{replica.EarliestTimestamp, replica.EarliestLocalTimestamp, replica.EarliestPendingUpload, replica.LatestTimestamp} {
		offsets = append(offsets, c.list(listRequest(11, topic, 0, timestamp)).Offset)
	}
	return fmt.Sprint(offsets...)
}

// untilPlaces runs the uploads and the retention until partition 0 has these places.
func (b *bucketNode) untilPlaces(topic, want string) {
	b.t.Helper()
	wait.ForNoError(b.t, "the places "+want, func() error {
		b.broker.tier.Tick()
		b.broker.retain()
		if got := b.c.places(topic); got != want {
			return fmt.Errorf("they are %s", got)
		}
		return nil
	})
}

// trim deletes the records of partition 0 below an offset, and returns the new start.
func (c *rawClient) trim(topic string, offset int64) int64 {
	c.t.Helper()
	p := ask[*kmsg.DeleteRecordsResponse](c, &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}}}).Topics[0].Partitions[0]
	wantCode(c.t, p.ErrorCode, wire.None)
	return p.LowWatermark
}

// epochEnd returns the response to OffsetForLeaderEpoch for partition 0.
func (c *rawClient) epochEnd(topic string, epoch int32) string {
	c.t.Helper()
	r := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: epoch}}}}}
	p := ask[*kmsg.OffsetForLeaderEpochResponse](c, r).Topics[0].Partitions[0]
	return fmt.Sprintf("%v, epoch %d ends at %d", wire.Code(p.ErrorCode).String(), p.LeaderEpoch, p.EndOffset)
}
