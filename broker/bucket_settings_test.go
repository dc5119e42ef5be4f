package broker

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// The test never sets credentials=instance, because the node would then ask the machine for keys.
func TestSettingsOfTheBucketReachItsServer(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	b := &bucketNode{t: t}
	b.server, b.objects, b.settings = newS3(t)
	var host atomic.Value
	var put atomic.Pointer[http.Header]
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			put.Store(new(r.Header.Clone()))
		}
		host.Store(r.Host)
		r.URL.Path = "/" + storetest.Bucket + r.URL.Path
		b.server.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	b.begin(Options{}, []string{"millrace.bucket.endpoint=" + strings.Replace(front.URL, "127.0.0.1", "localhost", 1), "millrace.bucket.region=north-9",
		"millrace.bucket.checksum=md5", "millrace.bucket.addressing=virtual", "millrace.bucket.encryption=AES256"})
	b.offloaded("t", 1, 1)
	if h := *put.Load(); h.Get("Content-MD5") == "" || !strings.Contains(h.Get("Authorization"), "/north-9/") {
		t.Errorf("a PUT has the headers %v", h)
	}
	if put.Load().Get("X-Amz-Server-Side-Encryption") != "AES256" || !strings.HasPrefix(host.Load().(string), storetest.Bucket+".localhost:") {
		t.Errorf("a PUT to %s has the headers %v", host.Load(), *put.Load())
	}

	c, err := config.Load("", append(b.settings, "millrace.bucket.credentials=a-secret"))
	if err != nil {
		t.Fatal(err)
	}
	n, err := Start(Options{DataDir: t.TempDir(), Config: c})
	if err == nil {
		n.Kill()
	}
	if got := fmt.Sprint(err); !strings.Contains(got, "neither default nor instance") || strings.Contains(got, "a-secret") {
		t.Errorf("a start with a key as the source of credentials gives %v", err)
	}
}

// pass moves both clocks of the node.
func (b *bucketNode) pass(d time.Duration) {
	b.clock.step.Add(d.Milliseconds())
	b.skip.Add(d.Milliseconds())
}

// wantPlaces expects that partition 0 comes to these places and keeps them. The uploads of another
// topic show that the node has had its chance to go further.
func (b *bucketNode) wantPlaces(topic, want string) {
	b.t.Helper()
	b.untilPlaces(topic, want)
	if b.image().TopicByName("control") == nil {
		b.create("control", 1, onlyInBucket...)
	}
	for range 2 {
		b.broker.retain()
		b.addSegments("control", 1, 1)
		b.offload("control")
	}
	if got := b.c.places(topic); got != want {
		b.t.Fatalf("the places have moved from %s to %s", want, got)
	}
}

func TestRetentionOfATieredTopicBySize(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	b := startOnS3(t, Options{})
	b.create("t", 1, "remote.storage.enable=true", fmt.Sprint("local.retention.bytes=", 10*wideBatch))
	b.addSegments("t", 6, 5)
	b.wantPlaces("t", "0 20 -1 30")
	if got := b.partition("t", 0).RemoteList().Bytes(); got != 30*wideBatch {
		t.Fatalf("the list has %d bytes", got)
	}
	// The records that are in both places count once.
	b.alter("t", fmt.Sprint("retention.bytes=", 20*wideBatch))
	b.wantPlaces("t", "10 20 -1 30")
	b.c.wantWide("t", 10, 30)
	wait.ForNoError(t, "the event", func() error {
		b.Tick()
		list, _ := b.events.Select(&events.Filter{Kinds: []string{string(events.Retention)}})
		if len(list) != 1 || list[0].Cause != "deleted by size" || list[0].Records != 10 {
			return fmt.Errorf("the events are %+v", list)
		}
		return nil
	})

	// The total retention needs no bucket, and passes records that were never uploaded.
	b.server.Hang()
	b.addSegments("t", 5, 5)
	b.untilPlaces("t", "35 35 35 55")
	b.server.Release()
	b.untilPlaces("t", "35 45 -1 55")
	b.c.wantWide("t", 35, 55)
}

func TestRetentionOfATieredTopicByTime(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	b := startOnS3(t, Options{})
	b.create("t", 1, "remote.storage.enable=true", "local.retention.ms=3600000", "retention.ms=10800000")
	b.addSegments("t", 1, 5)
	fill(b.c, "t", 0, wideValues(5, 7)...)
	b.wantPlaces("t", "0 0 5 7")
	b.pass(2 * time.Hour)
	b.wantPlaces("t", "0 7 -1 7") // the active segment was closed, too
	b.c.wantWide("t", 0, 7)
	b.pass(2 * time.Hour)
	b.untilPlaces("t", "7 7 -1 7")
}

func TestUploadsLagAsTheTopicSays(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	b := startOnS3(t, Options{})
	b.create("bytes", 1, "remote.storage.enable=true", "remote.copy.lag.ms=-1", fmt.Sprint("remote.copy.lag.bytes=", 10*wideBatch))
	b.addSegments("bytes", 2, 5)
	b.wantPlaces("bytes", "0 0 0 10")
	b.addSegments("bytes", 1, 5)
	b.wantPlaces("bytes", "0 0 5 15")

	b.create("time", 1, "remote.storage.enable=true", "remote.copy.lag.ms=3600000")
	b.addSegments("time", 1, 5)
	b.wantPlaces("time", "0 0 0 5")
	b.pass(2 * time.Hour)
	b.untilPlaces("time", "0 0 -1 5")
}

func TestTieringIsPausedTurnedOffAndTurnedOnAgain(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	b := startOnS3(t, Options{}, "millrace.bucket.delete.delay.ms=3600000")
	b.offloaded("t", 2, 5)
	b.alter("t", "remote.log.copy.disable=true", "local.retention.bytes=-2")
	b.addSegments("t", 1, 5)
	b.wantPlaces("t", "0 10 10 15")
	b.c.wantWide("t", 0, 15)
	b.alter("t", "remote.log.copy.disable=false")
	b.untilPlaces("t", "0 10 -1 15")

	b.alter("t", "remote.storage.enable=false", "remote.log.delete.on.disable=true")
	b.untilPlaces("t", "10 10 -1 15")
	b.alter("t", onlyInBucket...)
	b.untilPlaces("t", "10 15 -1 15")
	// The deletion of the old copy of offset 10 leaves the new one.
	b.until("the deletion", func() bool {
		b.pass(10 * time.Minute)
		return b.image().RemoteDrops() == 0
	})
	if names := b.names("t", "index"); len(names) != 1 || !strings.Contains(names[0], "/0.1/") {
		t.Errorf("the bucket has %v", names)
	}
	b.c.wantWide("t", 10, 15)
}

func TestObjectsAreDeletedAfterTheirDelay(t *testing.T) {
	t.Parallel()
	b := startOnDirectory(t, Options{}, "millrace.bucket.delete.delay.ms=3600000")
	b.offloaded("t", 3, 5)
	deleted := b.offloaded("deleted", 1, 5)
	if got := b.c.trim("t", 7); got != 7 {
		t.Errorf("the start is %d", got)
	}
	deleteTopic(t, b.Node, "deleted")
	b.until("the times of the drops", func() bool {
		b.skip.Add(30_000)
		return b.image().RemoteList(deleted, 0).Drops[0].At != 0
	})
	b.pass(59 * time.Minute)
	b.wantPlaces("t", "7 15 -1 15")
	if kept := len(b.names("t", "index")) + len(b.names("deleted", "index")); kept != 4 {
		t.Errorf("%d of 4 segments are left before the delay has passed", kept)
	}
	b.pass(2 * time.Minute)
	b.until("the deletion", func() bool { return b.image().RemoteDrops() == 0 })
	if kept := len(b.names("t", "")) + len(b.names("deleted", "")); kept != 4 || b.image().RemoteList(deleted, 0) != nil {
		t.Errorf("%d objects are left, want those of two segments", kept)
	}
	b.c.wantWide("t", 7, 15)
}

func TestTransfersKeepToTheirRates(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	const rate = 7 * wideBatch * 10 // ten parts a second
	b := startOnS3(t, Options{}, fmt.Sprint("remote.log.manager.copy.max.bytes.per.second=", rate))
	b.create("t", 1, onlyInBucket...)
	fill(b.c, "t", 0, wideValues(0, 28)...)
	began := time.Now()
	b.offload("t")
	if time.Since(began) < 290*time.Millisecond {
		t.Errorf("four parts were uploaded in %v", time.Since(began))
	}
	b.alter("", fmt.Sprint("remote.log.manager.fetch.max.bytes.per.second=", rate), "remote.log.manager.copy.max.bytes.per.second=1000000000")
	began = time.Now()
	b.c.wantWide("t", 0, 28)
	if time.Since(began) < 240*time.Millisecond {
		t.Errorf("four parts were downloaded in %v", time.Since(began))
	}

	// A higher rate applies to an upload that waits.
	b.alter("", "remote.log.manager.copy.max.bytes.per.second=1")
	b.create("late", 1, onlyInBucket...)
	fill(b.c, "late", 0, wideValues(0, 28)...)
	b.roll("late")
	b.until("the first part", func() bool { return len(b.names("late", "")) > 0 })
	b.alter("", "remote.log.manager.copy.max.bytes.per.second=1000000000")
	b.offload("late")

	// A higher rate applies to a reader that waits.
	b.offloaded("slow", 1, 14)
	b.alter("", "remote.log.manager.fetch.max.bytes.per.second=1")
	b.c.wantWide("slow", 0, 7)
	correlation := b.c.send(patient(oneBatch("slow", 0, 7)))
	b.untilParked(1)
	b.alter("", "remote.log.manager.fetch.max.bytes.per.second=1000000000")
	wantValues(t, onlyPartition(t, b.c.fetched(correlation)), wideValue(7))
}

func TestATimestampInTheFutureKeepsNoUploadedSegmentOnTheDisk(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		b := startOnS3(t, Options{})
		b.create("t", 1, "remote.storage.enable=true", "local.retention.ms=3600000", "retention.ms=-1", "message.timestamp.after.max.ms=9000000000000")
		future := time.Now().AddDate(1, 0, 0).UnixMilli()
		wantCode(t, b.c.produce(produceRequest(9, -1, "t", wire.UUID{}, 0, stamped(t, record.None, future))).ErrorCode, wire.None)
		b.roll("t")
		b.addSegments("t", 1, 4)
		b.wantPlaces("t", "0 0 -1 5")
		if restarts {
			stopNode(t, b.Node)
			b.start()
		}
		b.pass(2 * time.Hour)
		b.untilPlaces("t", "0 5 -1 5")
	}
}
