package backup

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// ownBucket is a bucket in a directory, which brokers use, too.
type ownBucket struct {
	*testBucket
	dir string
}

func newOwnBucket(t *testing.T) *ownBucket {
	b := &ownBucket{newBucket(t), t.TempDir()}
	b.objects = objstore.NewDir(vfs.OS, b.dir)
	b.Faulty = storetest.NewFaulty(b.objects)
	return b
}

func (b *ownBucket) serve(dir string, settings ...string) *node {
	return serve(b.t, dir, append(settings, "millrace.bucket=file://"+b.dir)...)
}

func (b *ownBucket) restoreWith(o RestoreOptions) (*Restored, error) {
	o.DataDir = b.t.TempDir()
	o.Node = Alone
	o.Log = slog.New(slog.DiscardHandler)
	o.Progress = noProgress
	return Restore(b.t.Context(), o)
}

// restored starts a node from the backup of a cluster, and checks its records.
func (b *ownBucket) restored(cluster, want string, settings ...string) (*node, *Restored) {
	b.t.Helper()
	r, err := b.restoreWith(RestoreOptions{Bucket: b.of(cluster)})
	must(b.t, err)
	n := b.serve(r.DataDir, settings...)
	if got := n.read(); got != want {
		b.t.Fatalf("the restored node has\n%s\nwant\n%s", got, want)
	}
	return n, r
}

// segment returns the objects of the segment of t-0 that begins at an offset.
func (b *ownBucket) segment(base int64) []string { return b.names(fmt.Sprintf("/0/%020d-", base)) }

// createTiered creates a topic with one partition. Each batch begins a segment, and the disk keeps
// only the last one.
func (n *node) createTiered(topic string, settings ...string) {
	n.t.Helper()
	n.create(topic, 1, append([]string{"remote.storage.enable=true", "segment.ms=1", "local.retention.bytes=1", "retention.ms=-1"}, settings...)...)
}

// apart returns when the next batch is late enough to begin a segment.
func apart() { time.Sleep(3 * time.Millisecond) }

// fill writes batches of two records.
func (n *node) fill(topic string, batches int) {
	n.t.Helper()
	for i := range batches {
		apart()
		n.write(topic, 0, fmt.Sprint("a=", i), fmt.Sprint("b=", i))
	}
}

// awaitTiered waits until the bucket has the records below an offset.
func (n *node) awaitTiered(topic string, end int64) {
	n.t.Helper()
	wait.ForNoError(n.t, "the upload", func() error {
		n.broker.Tick()
		last, err := n.ListLatestRemoteOffsets(n.t.Context(), topic)
		if at := last[topic][0].Offset + 1; err != nil || at != end {
			return fmt.Errorf("the list of %s ends at %d, want %d: %v", topic, at, end, err)
		}
		return nil
	})
}

// awaitMoved waits until only the bucket has them.
func (n *node) awaitMoved(topic string, end int64) {
	n.t.Helper()
	n.awaitTiered(topic, end)
	wait.For(n.t, "the local retention", func() bool {
		starts, _ := n.ListLocalLogStartOffsets(n.t.Context(), topic)
		return starts[topic][0].Offset == end
	})
}

func (n *node) alter(topic string, settings ...string) {
	n.t.Helper()
	var changes []kadm.AlterConfig
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	r, err := n.AlterTopicConfigs(n.t.Context(), changes, topic)
	must(n.t, err)
	must(n.t, r[0].Err)
}

// transact writes one record to each topic, and waits for the markers.
func (n *node) transact(producer *kgo.Client, key string, end kgo.TransactionEndTry, topics ...string) {
	ctx := n.t.Context()
	var records []*kgo.Record
	for _, topic := range topics {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(key)})
	}
	apart()
	err := begin(ctx, producer, records...)
	apart()
	if err == nil {
		err = producer.EndTransaction(ctx, end)
	}
	if err != nil {
		n.t.Error(err)
		return
	}
	for _, r := range records {
		wait.For(n.t, "the marker", func() bool {
			ends, _ := n.ListCommittedOffsets(ctx, r.Topic)
			return ends[r.Topic][0].Offset == r.Offset+2
		})
	}
}

func TestABackupInItsOwnBucketRefersToTheSegments(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	n := b.serve(t.TempDir())
	n.createTiered("t")
	n.fill("t", 2)
	n.awaitMoved("t", 2)
	first := b.mustSave(n)
	files := b.names("/records/t-0/")
	if first.Kind != Referring || first.Referred == 0 || len(files) != 1 || first.Copied != first.Bytes || first.Bucket != b.String() {
		t.Errorf("the first backup has the files %v: %+v", files, first)
	}
	if text := testfile.Read(t, b.dir, first.ClusterID, backupFolder, manifestName); !strings.Contains(text, referringSchema) {
		t.Error("the manifest has the schema of earlier releases")
	}

	// The records of these transactions are in the bucket, and their markers are not.
	producer := n.connect(kgo.TransactionalID("across"))
	n.createTiered("aborted")
	n.transact(producer, "never", kgo.TryAbort, "aborted")
	n.transact(producer, "once", kgo.TryCommit, "t")
	n.awaitMoved("t", 5)
	n.awaitMoved("aborted", 1)
	second := b.mustSave(n)
	if now := b.names("/records/t-0/"); len(now) != 1 || now[0] == files[0] || second.Referred <= first.Referred {
		t.Errorf("the second backup has the files %v: %+v", now, second)
	}
	want := n.read()
	n.fill("t", 2) // the backup must not get these segments
	n.awaitMoved("t", 8)

	old := storetest.Sizes(t, b.objects, first.ClusterID)
	b.SetHook(func(kind storetest.Kind, name string) error {
		if kind != storetest.List && strings.Contains(name, "/topics/") && !strings.HasSuffix(name, "/index") {
			t.Errorf("the command has sent %s %s", kind, name)
		}
		return nil
	})
	r, restored := b.restored(first.ClusterID, want, "millrace.bucket.delete.delay.ms=0")
	if !strings.Contains(want, "once") || strings.Contains(want, "never") || len(restored.Backup.Lacks) > 0 {
		t.Errorf("the restore lacks %q, and has\n%s", restored.Backup.Lacks, want)
	}
	producers, err := r.DescribeProducers(t.Context(), kadm.TopicsSet{"t": {0: {}}})
	if got := producers.SortedProducers(); err != nil || len(got) != 3 {
		t.Errorf("the restored partition has the producers %+v, want those of the remote segments, too: %v", got, err)
	}

	// The restored cluster is saved before and after its first upload, and deletes only its own
	// objects.
	if s := b.mustSave(r); s.Referred != second.Referred {
		t.Errorf("its first backup: %+v", s)
	}
	r.fill("t", 3)
	r.awaitMoved("t", 10)
	b.mustSave(r)
	b.restored(restored.ClusterID, r.read())
	r.trim("t", 8)
	wait.For(t, "the deletion of its segments", func() bool {
		r.broker.Tick()
		return len(b.names(restored.ClusterID+"/topics/t-")) == 2
	})
	if now := storetest.Sizes(t, b.objects, first.ClusterID); !maps.Equal(now, old) {
		t.Errorf("the old folder had %v, and has %v", old, now)
	}
}

func TestListsThatChangeBetweenTwoBackups(t *testing.T) {
	t.Parallel()
	b, dir := newOwnBucket(t), t.TempDir()
	n := b.serve(t.TempDir())
	// The topics that are turned off keep all records on the disk.
	topics := map[string][]string{"cut": nil, "overtaken": nil, "emptied": nil, "recreated": nil, "off": {"local.retention.bytes=-2"},
		"again": {"local.retention.bytes=-2"}}
	for topic, settings := range topics {
		n.createTiered(topic, settings...)
		n.fill(topic, 3)
	}
	for topic := range topics {
		n.awaitTiered(topic, 4)
	}
	b.mustSave(n)
	n.mustSave(dir)

	n.trim("cut", 3)
	n.fill("overtaken", 3)
	n.awaitTiered("overtaken", 10)
	n.trim("overtaken", 7)
	n.trim("emptied", 5)
	_, err := n.DeleteTopics(t.Context(), "recreated")
	must(t, err)
	n.createTiered("recreated")
	n.fill("recreated", 2)
	for _, topic := range []string{"off", "again"} {
		n.alter(topic, "remote.storage.enable=false", "remote.log.delete.on.disable=true")
	}
	n.alter("again", "remote.storage.enable=true")
	n.awaitTiered("again", 4)
	n.awaitMoved("recreated", 2)
	s := b.mustSave(n)
	n.mustSave(dir, "deleted and created again")
	// The cluster deletes the objects that it has dropped.
	for _, name := range slices.Concat(b.names("/topics/off-"), b.names("/topics/emptied-"), b.names("/topics/again-")) {
		if !strings.Contains(name, "/0.1/") {
			must(t, b.objects.Delete(t.Context(), name))
		}
	}
	if _, r := b.restored(s.ClusterID, n.read()); len(r.Backup.Lacks) > 0 {
		t.Errorf("the restore lacks %q", r.Backup.Lacks)
	}
	restored(t, dir, n.read())
}

// Each request for the metadata finds a new transaction in the bucket. The restore cannot abort
// that of the last request there, so it must not get that segment.
func TestSegmentsFromWithinTheCutAreNotReferredTo(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	n := b.serve(t.TempDir())
	n.createTiered("t")
	n.create("u", 1)
	producer, count := n.connect(kgo.TransactionalID("busy")), int64(0)
	s, _, err := n.save(t.Context(), "", func(o *Options) {
		connect := o.Connect
		o.Bucket, o.Connect = b.of(""), func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := connect(ctx, address)
			return hookedConn{conn, func([]byte) {
				count++
				n.transact(producer, fmt.Sprint("txn", count), kgo.TryCommit, "t", "u")
				n.awaitTiered("t", 2*count-1)
			}}, err
		}
	})
	must(t, err)
	records := ""
	for i := range count - 1 {
		records += fmt.Sprintf(" %d:txn%d=", 2*i, i+1)
	}
	b.restored("", "t-0 from 0:"+records+"\nu-0 from 0:"+records)
	if s.Referred == 0 {
		t.Errorf("the backup: %+v", s)
	}
}

func TestOtherBackupsCopyTheSegments(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	other := newBucket(t)
	dir := t.TempDir()
	n := b.serve(t.TempDir())
	n.createTiered("t")
	n.fill("t", 4)
	n.awaitMoved("t", 6)
	for _, s := range []*Summary{n.mustSave(dir), other.mustSave(n)} {
		if s.Kind != Full || s.Referred != 0 || !slices.Equal(s.TieredTopics, []string{"t"}) {
			t.Errorf("the backup: %+v", s)
		}
	}
	want := n.read()
	n.broker.Kill()
	must(t, os.RemoveAll(b.dir))
	other.restored("", noProgress, want)
	restored(t, dir, want).alter("t", "retention.ms=1000000") // a node without a bucket refuses that for a tiered topic
}

func TestACopyNamesSegmentsThatTheLeaderCannotRead(t *testing.T) {
	t.Parallel()
	for want, lose := range map[string]func(b *ownBucket) error{
		"is missing or damaged; put it back, or give up the older records with millrace topic trim t:0 --before 4": func(b *ownBucket) error {
			return b.objects.Delete(t.Context(), b.segment(2)[0])
		},
		"from offset 0 on: the leader gets no records from the bucket": func(b *ownBucket) error { return os.RemoveAll(b.dir) },
	} {
		b := newOwnBucket(t)
		n := b.serve(t.TempDir(), "remote.fetch.max.wait.ms=1")
		n.createTiered("t")
		n.fill("t", 4)
		n.awaitMoved("t", 6)
		must(t, lose(b))
		// The short time-out may cause other errors on a busy machine.
		wait.ForNoError(t, "a gap", func() error {
			s, _, err := n.save(t.Context(), t.TempDir(), func(o *Options) { o.Timeout = 100 * time.Millisecond })
			if err == nil && (s.Complete || !strings.Contains(fmt.Sprint(s.Lacks), want)) {
				err = fmt.Errorf("the backup lacks %q", s.Lacks)
			}
			return err
		})
	}
}

// Each download takes longer than the time-out, and there are more of them than passes may fail.
func TestACopyWaitsForASlowBucket(t *testing.T) {
	effort.OnlyFull(t, "waits for a time-out that must be long enough for a busy machine")
	const timeout = time.Second
	s3 := storetest.NewServer(t, nil)
	storetest.SetEnv(t)
	n := serve(t, t.TempDir(), "millrace.bucket="+s3.URL("prod"), "millrace.bucket.endpoint="+s3.Endpoint)
	n.createTiered("t")
	n.fill("t", minFailedPasses+3)
	n.awaitMoved("t", 2*minFailedPasses+4)
	began := time.Now()
	s3.SetHook(func(_ storetest.Kind, name string) error {
		if base, err := strconv.Atoi(strings.TrimSuffix(path.Base(name), ".log")); err == nil {
			time.Sleep(time.Until(began.Add(time.Duration(base) * timeout))) // a part has two offsets
		}
		return nil
	})
	if s, _, err := n.save(t.Context(), t.TempDir(), func(o *Options) { o.Timeout = timeout }); err != nil || !s.Complete {
		t.Errorf("the backup: %+v, %v", s, err)
	}
}

func TestSegmentsThatTheBucketHasLost(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	n := b.serve(t.TempDir())
	n.createTiered("t")
	n.fill("t", 6)
	n.awaitMoved("t", 10)
	cluster := b.mustSave(n).ClusterID
	_, whole := b.restored(cluster, n.read())
	remove := func(name string) { must(t, b.objects.Delete(t.Context(), name)) }
	verify := func(lacks, damaged string) {
		t.Helper()
		s, err := Verify(t.Context(), "", b.of(cluster), nil, noProgress)
		if err != nil || s.Complete || !strings.Contains(fmt.Sprint(s.Lacks), lacks) || !strings.Contains(fmt.Sprint(s.Damaged), damaged) {
			t.Fatalf("verify: %+v, %v", s, err)
		}
	}

	remove(b.segment(0)[0])
	remove(b.segment(2)[1])
	verify("the records of t-0 from offset 0 to 3: the bucket has not kept 2 segments", "[]")
	n.trim("t", 4)
	_, raised := b.restored(cluster, n.read())
	if raised.ClusterID == whole.ClusterID || !strings.Contains(fmt.Sprint(raised.Backup.Lacks), "from offset 0 to 3") {
		t.Errorf("a restore without the oldest segments has the id of the whole one, or lacks %q", raised.Backup.Lacks)
	}

	testfile.Write(t, filepath.Join(b.dir, b.segment(8)[1]), "no index")
	verify("0 to 3", "(offsets 8 to 9 of t-0)")
	damaged, err := b.restoreWith(RestoreOptions{Bucket: b.of(cluster)})
	must(t, err)
	if damaged.ClusterID == raised.ClusterID || !strings.Contains(fmt.Sprint(damaged.Backup.Lacks), "offsets 8 to 9") {
		t.Errorf("a restore without the last index has the id of one with it, or lacks %q", damaged.Backup.Lacks)
	}
	testfile.Write(t, filepath.Join(b.dir, b.segment(6)[0]), "short")
	verify("0 to 3", "(offsets 6 to 7 of t-0)")

	for _, name := range b.names("/topics/") {
		remove(name)
	}
	n.trim("t", 10)
	b.restored(cluster, n.read())
}

func TestABackupNamesAnObjectThatHasVanishedSinceTheLastOne(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	n := b.serve(t.TempDir())
	n.createTiered("t", "local.retention.bytes=-2")
	n.fill("t", 4)
	n.awaitTiered("t", 6)
	b.mustSave(n)
	name := b.segment(2)[0]
	data := testfile.Read(t, b.dir, name)
	must(t, b.objects.Delete(t.Context(), name))
	s, _, err := n.save(t.Context(), "", func(o *Options) { o.Bucket = b.of("") })
	must(t, err)
	if s.Complete || !strings.Contains(fmt.Sprint(s.Lacks), "t-0 between the offsets 2 and 3") {
		t.Errorf("the backup: %+v", s)
	}
	dir := t.TempDir()
	n.mustSave(dir)
	restored(t, dir, n.read())
	must(t, b.objects.Put(t.Context(), name, []byte(data)))
	if s := b.mustSave(n); !s.Complete {
		t.Errorf("with the object, the backup lacks %q", s.Lacks)
	}
}

func TestFilesStayIfTheirSegmentIsNotWhole(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	n := b.serve(t.TempDir())
	n.createTiered("t", "local.retention.bytes=-2")
	n.fill("t", 4)
	n.awaitTiered("t", 6)
	must(t, b.objects.Delete(t.Context(), b.segment(2)[0]))
	s, notes, err := n.save(t.Context(), "", func(o *Options) { o.Bucket = b.of("") })
	must(t, err)
	if !s.Complete || s.Referred == 0 || !strings.Contains(notes, "cannot refer to that segment") {
		t.Errorf("the backup: %+v, %s", s, notes)
	}
	b.restored("", n.read())
}

func TestABackupThatWasCopiedOutOfItsBucket(t *testing.T) {
	t.Parallel()
	b, dir := newOwnBucket(t), t.TempDir()
	n := b.serve(t.TempDir())
	n.createTiered("t")
	n.fill("t", 3)
	n.awaitMoved("t", 4)
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(b.dir, b.mustSave(n).ClusterID, backupFolder))))
	for _, segments := range []*Bucket{nil, newBucket(t).of("")} {
		_, err := b.restoreWith(RestoreOptions{Backup: dir, Segments: segments})
		wantProblem(t, err, "which_bucket")
	}
	r, err := b.restoreWith(RestoreOptions{Backup: dir, Segments: b.of("")})
	must(t, err)
	if b.serve(r.DataDir).read() != n.read() {
		t.Error("the restored node has other records")
	}
	n.mustSave(dir, "the records to which it refers are copied")
	restored(t, dir, n.read())
}

// The metadata of the newest backup has neither of these lists.
func TestCopiesThatStayKeepTheirLists(t *testing.T) {
	t.Parallel()
	b, older := newOwnBucket(t), t.TempDir()
	n := b.serve(t.TempDir())
	n.createTiered("t")
	must(t, n.broker.Shutdown(t.Context()))
	must(t, os.CopyFS(older, os.DirFS(n.dir)))
	n = b.serve(n.dir)
	n.createTiered("deleted")
	for _, topic := range []string{"deleted", "t"} {
		n.fill(topic, 3)
		n.awaitMoved(topic, 4)
	}
	want := n.read()
	save := func(lost int) {
		t.Helper()
		s, _, err := n.save(t.Context(), "", func(o *Options) { o.Bucket, o.KeepDeleted = b.of(""), new(time.Hour) })
		must(t, err)
		if len(s.Lost) != lost || len(s.Deleted) != 1 || !s.Deleted[0].Refers {
			t.Fatalf("the backup: %+v", s)
		}
	}
	b.mustSave(n)
	_, err := n.DeleteTopics(t.Context(), "deleted")
	must(t, err)
	save(0)
	n.broker.Kill()
	n = b.serve(older)
	save(1)
	save(1)
	b.restored("", want)
}
