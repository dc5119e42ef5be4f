package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/internal/vfs"
)

const week = 7 * day

// site is the place of a backup, so that a test can run on both media.
type site struct {
	t      *testing.T
	dir    string
	bucket *testBucket    // nil for a directory
	files  objstore.Store // all files, without faults
}

func newSite(t *testing.T, inBucket bool) *site {
	if inBucket {
		b := newBucket(t)
		return &site{t: t, bucket: b, files: b.objects}
	}
	dir := t.TempDir()
	return &site{t: t, dir: dir, files: objstore.NewDir(vfs.OS, dir)}
}

func onBothMedia(t *testing.T, test func(t *testing.T, s *site)) {
	t.Parallel()
	for name, inBucket := range map[string]bool{"directory": false, "bucket": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newSite(t, inBucket))
		})
	}
}

func (s *site) place() *Bucket {
	if s.bucket == nil {
		return nil
	}
	return s.bucket.of("")
}

func (s *site) names(part string) []string {
	return (&testBucket{t: s.t, objects: s.files}).names(part)
}

func (s *site) get(name string) []byte {
	data, err := s.files.Get(s.t.Context(), name, nil, math.MaxInt)
	must(s.t, err)
	return data
}

func (s *site) put(name string, data []byte) { must(s.t, s.files.Put(s.t.Context(), name, data)) }

// corrupt changes a byte of a file. at counts from its end.
func (s *site) corrupt(name string, at int) {
	data := s.get(name)
	data[len(data)-at] ^= 1
	s.put(name, data)
}

func (s *site) save(n *node, keep *time.Duration) *Summary {
	s.t.Helper()
	summary, _, err := n.save(s.t.Context(), s.dir, func(o *Options) { o.Bucket, o.Keep = s.place(), keep })
	if err != nil || !summary.Complete {
		s.t.Fatalf("the backup: %+v, %v", summary, err)
	}
	return summary
}

func (s *site) verify() *Summary {
	s.t.Helper()
	summary, err := Verify(s.t.Context(), s.dir, s.place(), nil, noProgress)
	must(s.t, err)
	return summary
}

func (s *site) list() *Listing {
	s.t.Helper()
	l, err := List(s.t.Context(), s.dir, s.place())
	must(s.t, err)
	return l
}

func (s *site) restoreAt(at time.Time) (*Restored, error) {
	return Restore(s.t.Context(), RestoreOptions{Backup: s.dir, Bucket: s.place(), At: &at, DataDir: s.t.TempDir(), Node: Alone,
		Log: slog.New(slog.DiscardHandler), Progress: noProgress})
}

func (s *site) restoredAt(at time.Time, want string) {
	s.t.Helper()
	r, err := s.restoreAt(at)
	must(s.t, err)
	if got := serve(s.t, r.DataDir, "log.cleaner.enable=false").read(); got != want {
		s.t.Fatalf("the state at %v has\n%.2000s\nwant\n%.2000s", at, got, want)
	}
}

// fillFourTopics writes 1,000 records to each topic of makeFourMistakes.
func (n *node) fillFourTopics() {
	n.create("tombstones", 1, "cleanup.policy=compact", "segment.ms=1", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0")
	var records []string
	for i := range 1000 {
		records = append(records, fmt.Sprint("key", i, "=old"))
	}
	n.write("tombstones", 0, records...)
	for _, topic := range []string{"recreated", "trimmed", "expired"} {
		n.create(topic, 1)
		n.write(topic, 0, records...)
	}
}

func (n *node) makeFourMistakes() {
	_, err := n.DeleteTopics(n.t.Context(), "recreated")
	must(n.t, err)
	n.create("recreated", 1)
	n.write("recreated", 0, "other=1")
	n.trim("trimmed", 1000)
	n.alter("expired", "retention.ms=1")
	var tombstones []string
	for i := range 1000 {
		tombstones = append(tombstones, fmt.Sprint("key", i))
	}
	n.write("tombstones", 0, tombstones...)
	count := 0
	wait.For(n.t, "retention", func() bool {
		starts, _ := n.ListStartOffsets(n.t.Context(), "expired")
		return starts["expired"][0].Offset == 1000
	})
	wait.For(n.t, "compaction", func() bool {
		count++
		n.write("tombstones", 0, fmt.Sprint("other", count, "=1"))
		return !strings.Contains(n.read(), "key")
	})
}

var quickRetention = []string{"log.retention.check.interval.ms=10", "log.initial.task.delay.ms=1000"}

func TestAnEarlierStateHasTheRecordsAfterFourMistakes(t *testing.T) {
	onBothMedia(t, func(t *testing.T, s *site) {
		n, plain := serve(t, t.TempDir(), quickRetention...), newSite(t, s.bucket != nil)
		n.fillFourTopics()
		want := n.read()
		if strings.Count(want, "=old") != 4000 {
			t.Fatal("the cluster lacks records")
		}
		first := s.save(n, new(week))
		plain.save(n, nil)
		n.makeFourMistakes()
		var last *Summary
		for range 3 {
			n.write("trimmed", 0, "later=1")
			last = s.save(n, nil)
		}
		if h := last.History; h.States != 3 || h.KeepMs != week.Milliseconds() || !h.Oldest.Equal(first.Moment) || last.Dropped != nil {
			t.Errorf("the history is %+v, and the call has dropped %v", h, last.Dropped)
		}
		l := s.list()
		if len(l.States) != 4 || l.States[0].Records != 4000 || l.States[0].Topics != 4 || l.States[0].Latest || !l.States[3].Latest {
			t.Fatalf("the list is %+v", l)
		}
		if v := s.verify(); len(v.Damaged)+len(v.Flaws) > 0 || v.History.States != 3 {
			t.Errorf("verify: %+v", v)
		}
		s.restoredAt(l.States[1].Moment.Add(-time.Millisecond), want)
		for _, state := range l.States {
			if r, err := s.restoreAt(state.Moment); err != nil || !r.Backup.Moment.Equal(state.Moment) {
				t.Errorf("at %v: %+v, %v", state.Moment, r, err)
			}
		}
		_, err := s.restoreAt(first.Moment.Add(-time.Millisecond))
		wantProblem(t, err, "no_state")

		// A backup without a history says what it drops.
		wantDropped := []Dropped{{"expired", Trimmed, 1000}, {"recreated", TopicDeleted, 1000}, {"tombstones", Compacted, 0}, {"trimmed", Trimmed, 1000}}
		if got := plain.save(n, nil); !slices.Equal(got.Dropped, wantDropped) || got.History != nil || len(plain.names(statesFolder)) > 0 {
			t.Errorf("without a history the call drops %v, want %v", got.Dropped, wantDropped)
		}

		s.save(n, new(time.Duration(0)))
		manifest := string(s.get(s.names(manifestName)[0]))
		if left := append(s.names(statesFolder), s.names("expired-0")...); len(left) > 0 || !strings.Contains(manifest, manifestSchema) {
			t.Errorf("the end of the history leaves %v, and the manifest %.60s", left, manifest)
		}
		if again := s.save(n, nil); again.History != nil {
			t.Errorf("the history has returned: %+v", again.History)
		}
	})
}

// The first call with a history comes after the mistake.
func TestTheBackupFromBeforeTheHistoryBecomesItsFirstState(t *testing.T) {
	onBothMedia(t, func(t *testing.T, s *site) {
		n := serve(t, t.TempDir())
		n.create("t", 1)
		n.write("t", 0, "a=1")
		want, first := n.read(), s.save(n, nil)
		n.trim("t", 1)
		s.save(n, new(week))
		s.restoredAt(first.Moment, want)
	})
}

func TestAStateKeepsTheChecksumOfItsManifest(t *testing.T) {
	t.Parallel()
	text, err := (&manifest{ClusterID: "c", Gaps: []string{"<a> & \u2028 \xff"}, KeepMs: 1}).encode()
	must(t, err)
	m, err := decodeManifest(text)
	must(t, err)
	s, data := encodeState(m, 7)
	again, err := decodeState(data)
	must(t, err)
	if parsed, ok := parseState(s.name); !ok || parsed != s || again.sum != m.sum {
		t.Errorf("%+v is read as %+v, with the checksum %s instead of %s", s, parsed, again.sum, m.sum)
	}
}

func TestADamagedStateStopsAllRemoval(t *testing.T) {
	onBothMedia(t, func(t *testing.T, s *site) {
		n := serve(t, t.TempDir())
		n.create("t", 1)
		var moments []time.Time
		for i := range int64(3) {
			n.write("t", 0, "a=1")
			n.trim("t", i)
			moments = append(moments, s.save(n, new(week)).Moment)
		}
		damaged, files := s.names(statesFolder)[0], s.names(recordsName)
		s.corrupt(damaged, 20) // within the manifest, which a tidy does not decode
		n.trim("t", 3)
		if got := s.save(n, nil); len(got.Damaged) != 1 || !strings.Contains(got.Damaged[0], damaged) || !slices.Equal(s.names(recordsName), files) {
			t.Errorf("the call reports %q, and leaves %v of %v", got.Damaged, s.names(recordsName), files)
		}
		if l, v := s.list(), s.verify(); len(l.Damaged) != 1 || len(l.States) != 3 || len(v.Damaged) != 1 || len(v.Flaws) != 1 {
			t.Errorf("list: %+v\nverify: %+v", l, v)
		}
		_, err := s.restoreAt(moments[0])
		wantProblem(t, err, "damaged")

		// After an unfinished call the first tidy meets a state that cannot even be read.
		if s.bucket == nil {
			path := filepath.Join(s.dir, damaged)
			must(t, errors.Join(os.Remove(path), os.Mkdir(path, 0o700)))
			s.put(progressName, s.get(manifestName))
			if got := s.save(n, nil); len(got.Damaged) != 1 || !slices.Equal(s.names(recordsName), files) {
				t.Errorf("the call reports %q, and leaves %v of %v", got.Damaged, s.names(recordsName), files)
			}
		}

		must(t, s.files.Delete(t.Context(), damaged))
		if got := s.save(n, nil); len(got.Damaged) > 0 || len(s.names(recordsName)) != len(files)-1 {
			t.Errorf("without the damaged state the call reports %q, and leaves %v of %v", got.Damaged, s.names(recordsName), files)
		}
	})
}

func TestVerifyFindsDamageThatOnlyAnEarlierStateHas(t *testing.T) {
	onBothMedia(t, func(t *testing.T, s *site) {
		n := serve(t, t.TempDir())
		n.create("t", 1)
		var moments []time.Time
		for range 2 {
			n.write("t", 0, "a=1")
			moments = append(moments, s.save(n, new(week)).Moment)
		}
		n.trim("t", 2)
		s.save(n, nil)
		// The last byte belongs only to the second state, which has the largest file.
		name := slices.MaxFunc(s.names("/t-0/"), func(a, b string) int { return len(s.get(a)) - len(s.get(b)) })
		check := func(want string) {
			t.Helper()
			v := s.verify()
			if len(v.Damaged) != 1 || !strings.Contains(v.Damaged[0], name+" "+want) || !strings.Contains(v.Damaged[0], "only earlier states") ||
				!v.Flaws[len(v.Flaws)-1].Moment.Equal(moments[1]) {
				t.Errorf("verify finds %q and %+v, want %q", v.Damaged, v.Flaws, want)
			}
			_, err := s.restoreAt(moments[1])
			wantProblem(t, err, "damaged")
		}
		s.corrupt(name, 1)
		check("does not match its checksum")
		if flaws := s.verify().Flaws; len(flaws) != 1 {
			t.Errorf("the first state does not need that byte: %+v", flaws)
		}
		must(t, s.files.Delete(t.Context(), name))
		check("is missing")
	})
}

func TestStatesOutliveTheManifest(t *testing.T) {
	onBothMedia(t, func(t *testing.T, s *site) {
		n := serve(t, t.TempDir())
		n.create("t", 1)
		n.write("t", 0, "a=1")
		s.save(n, new(week))
		name := s.names(manifestName)[0]
		older := s.get(name)
		n.write("t", 0, "b=1")
		want, second := n.read(), s.save(n, nil)
		last := s.save(n, nil)

		s.put(name, []byte("{"))
		if l := s.list(); len(l.States) != 2 || len(l.Damaged) != 1 {
			t.Errorf("with a damaged manifest the list is %+v", l)
		}
		s.restoredAt(second.Moment, want)
		_, err := s.restoreAt(last.Moment)
		wantProblem(t, err, "damaged")

		// With an older manifest, a call must not write over the bytes that follow its files.
		s.put(name, older)
		s.save(n, nil)
		if s.bucket == nil && len(s.names("/t-0/")) != 2 {
			t.Errorf("the call has continued a file of which a state has more: %v", s.names("/t-0/"))
		}
		must(t, s.files.Delete(t.Context(), name))
		if h := s.save(n, nil).History; h == nil || h.KeepMs != week.Milliseconds() {
			t.Errorf("without a manifest the history is %+v", h)
		}
		s.restoredAt(second.Moment, want)
	})
}

func TestStatesAreReadWithoutTheManifest(t *testing.T) {
	onBothMedia(t, func(t *testing.T, s *site) {
		n := serve(t, t.TempDir())
		n.create("t", 1)
		n.write("t", 0, "a=1")
		want, first := n.read(), s.save(n, new(week))
		last := s.save(n, nil)
		must(t, s.files.Delete(t.Context(), s.names(manifestName)[0]))
		if l := s.list(); len(l.States) != 1 || len(l.Damaged) != 1 {
			t.Errorf("the list is %+v", l)
		}
		s.restoredAt(first.Moment, want)
		_, err := s.restoreAt(last.Moment)
		wantProblem(t, err, "damaged")
		if e, _ := errors.AsType[*migrate.Error](err); !strings.Contains(e.Hint, "--at @"+first.Moment.Format(printedMomentLayout)) {
			t.Errorf("the hint does not name the state: %s", e.Hint)
		}
		if s.bucket == nil { // in a bucket each cluster has its own folder
			_, _, err = serve(t, t.TempDir()).save(t.Context(), s.dir, func(*Options) {})
			wantProblem(t, err, "other_cluster")
		}
	})
}

// The node returns to an older copy of its files, and writes other records at the same offsets.
func TestAStateKeepsRecordsWhoseLossWasAccepted(t *testing.T) {
	onBothMedia(t, func(t *testing.T, s *site) {
		n := serve(t, t.TempDir())
		n.create("t", 1)
		n.write("t", 0, "a=1")
		n.broker.Kill()
		older := filepath.Join(t.TempDir(), "older")
		must(t, os.CopyFS(older, os.DirFS(n.dir)))
		n = serve(t, n.dir)
		n.write("t", 0, "b=lost")
		want, first := n.read(), s.save(n, new(week))
		n.broker.Kill()
		must(t, errors.Join(os.RemoveAll(n.dir), os.Rename(older, n.dir)))
		n = serve(t, n.dir)
		n.write("t", 0, "b=other", "c=other")
		_, _, err := n.save(t.Context(), s.dir, func(o *Options) { o.Bucket, o.AcceptLoss = s.place(), true })
		must(t, err)
		s.restoredAt(s.save(n, nil).Moment, n.read())
		s.restoredAt(first.Moment, want)
	})
}

func TestAStateLastsAsLongAsItsSegments(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	s, n := &site{t: t, bucket: b.testBucket, files: b.objects}, b.serve(t.TempDir())
	n.createTiered("t")
	n.fill("t", 3)
	n.awaitMoved("t", 4)
	want, first := n.read(), s.save(n, new(week))
	n.trim("t", 2)
	wait.For(t, "a list without the first segment", func() bool {
		n.broker.Tick()
		return s.save(n, nil).Referred < first.Referred
	})
	if manifest := testfile.Read(t, b.dir, first.ClusterID, backupFolder, manifestName); !strings.Contains(manifest, historySchema) {
		t.Error("the manifest has the schema of earlier releases")
	}
	r, err := s.restoreAt(first.Moment)
	must(t, err)
	if got := b.serve(r.DataDir).read(); got != want || s.list().States[0].Kind != Referring {
		t.Errorf("the restored node has\n%s\nwant\n%s", got, want)
	}
	for _, name := range b.segment(0) {
		must(t, b.objects.Delete(t.Context(), name))
	}
	if v := s.verify(); !v.Complete || len(v.Damaged) > 0 || len(v.Flaws) == 0 || !strings.Contains(fmt.Sprint(v.Flaws[0].Lacks), "from offset 0 to 1") {
		t.Errorf("verify: %+v", v)
	}
	if l := s.list(); l.States[0].Complete || l.States[0].Records != 4 || !l.States[len(l.States)-1].Complete || len(l.Warnings) > 0 {
		t.Errorf("the list counts the segment that is gone: %+v", l)
	}
	if r, err := s.restoreAt(first.Moment); err != nil || r.Backup.Complete {
		t.Errorf("the restore: %+v, %v", r, err)
	}

	// Only the states need the folder with the segments now.
	_, err = n.DeleteTopics(t.Context(), "t")
	must(t, err)
	last := s.save(n, nil)
	if uses, err := ReadUses(t.Context(), b.of(first.ClusterID)); err != nil || last.Kind != Full || !slices.Contains(uses.Clusters, first.ClusterID) {
		t.Errorf("a %s backup uses %+v, %v", last.Kind, uses, err)
	}
}

func TestTheKeyOfALaterAuthorityIsNoDamageOfAState(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	a, err := certs.NewAuthority(authorityCommonName, time.Now())
	must(t, err)
	key, err := a.Secret()
	must(t, err)
	s.put(authorityName, key)
	f, _, err := openDirectory(s.dir)
	must(t, err)
	if _, err := f.readAuthority(&manifest{isEarlier: true}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a state from before the authority gets %v", err)
	}
	_, err = f.readAuthority(&manifest{})
	wantProblem(t, err, "damaged")
}

// A call after the mistakes dies at each of its requests in turn. That request may still take effect.
func TestStatesSurviveTheDeathOfACallAtEachRequest(t *testing.T) {
	t.Parallel()
	n, original := serve(t, t.TempDir(), quickRetention...), newSite(t, true)
	n.fillFourTopics()
	want, first := n.read(), original.save(n, nil)
	n.makeFourMistakes()
	dead := errors.New("the process is dead")
	var s *site
	for allowed, done := 0, false; !done; allowed++ {
		s = newSite(t, true)
		for _, name := range original.names("") {
			s.put(name, original.get(name))
		}
		var count atomic.Int32
		s.bucket.SetHook(func(storetest.Kind, string) error {
			if at := int(count.Add(1)); at > allowed {
				return dead
			} else if at == allowed {
				s.bucket.LoseAnswers(true)
			}
			return nil
		})
		_, _, _ = n.save(t.Context(), "", func(o *Options) { o.Bucket, o.Keep = s.place(), new(week) }) // a call that dies after the manifest succeeds
		done = int(count.Load()) <= allowed
		s.bucket.SetHook(nil)
		s.bucket.LoseAnswers(false)
		s.checkSchema()
		s.unlock()
		s.save(n, new(week))
		if l, v := s.list(), s.verify(); !l.States[0].Moment.Equal(first.Moment) || l.States[0].Records != 4000 || len(v.Damaged) > 0 {
			t.Fatalf("after %d requests: %+v\n%+v", allowed, l, v)
		}
	}
	s.restoredAt(first.Moment, want)
}

// checkSchema fails the test if an earlier release would remove the files of a state.
func (s *site) checkSchema() {
	s.t.Helper()
	if len(s.names(statesFolder)) > 0 && !strings.Contains(string(s.get(s.names(manifestName)[0])), historySchema) {
		s.t.Fatalf("the manifest beside %v has the schema of earlier releases", s.names(statesFolder))
	}
}

func (s *site) unlock() {
	for _, lock := range s.names("/" + locksFolder) {
		must(s.t, s.files.Delete(s.t.Context(), lock))
	}
}
