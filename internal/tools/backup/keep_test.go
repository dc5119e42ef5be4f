package backup

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// rewriteManifest changes the present manifest, as if another call had written it.
func (s *site) rewriteManifest(change func(*manifest)) {
	name := s.names(manifestName)[0]
	m, err := decodeManifest(s.get(name))
	must(s.t, err)
	change(m)
	data, err := m.encode()
	must(s.t, err)
	s.put(name, data)
}

// saveAt makes a backup with a history of a week, and gives it a moment in the past.
func (s *site) saveAt(n *node, moment time.Time) {
	s.save(n, new(week))
	s.rewriteManifest(func(m *manifest) { m.Moment = moment })
}

func TestAKeepInMinutesRemovesOldStatesOnlyWhenConfirmed(t *testing.T) {
	t.Parallel()
	n, s := serve(t, t.TempDir()), newSite(t, true)
	for days := 4; days > 0; days-- {
		s.saveAt(n, time.Now().UTC().Add(-time.Duration(days)*day).Truncate(time.Second))
	}
	save := func(inDoubt bool) *Summary {
		summary, _, err := n.save(t.Context(), "", func(o *Options) {
			o.Bucket = s.place()
			o.Keep, o.KeepInDoubt = new(6*time.Minute), inDoubt
		})
		must(t, err)
		return summary
	}
	oldest := s.list().States[0].Moment
	for range 2 {
		got := save(true)
		if !got.History.Oldest.Equal(oldest) || got.History.KeepMs != week.Milliseconds() || !strings.Contains(fmt.Sprint(got.Warnings), "--yes") {
			t.Fatalf("the history is %+v, with the warnings %q", got.History, got.Warnings)
		}
	}
	for _, inDoubt := range []bool{false, true} { // the value is not new in the second call
		if got := save(inDoubt); got.History.Oldest.Equal(oldest) || len(got.Warnings) > 0 {
			t.Errorf("after the confirmation the history is %+v, with the warnings %q", got.History, got.Warnings)
		}
	}
}

func TestAKeepDeletedInMinutesRemovesOldTopicsOnlyWhenConfirmed(t *testing.T) {
	t.Parallel()
	n, s := serve(t, t.TempDir()), newSite(t, true)
	save := func(keep time.Duration, inDoubt bool) *Summary {
		summary, _, err := n.save(t.Context(), "", func(o *Options) {
			o.Bucket = s.place()
			o.KeepDeleted, o.KeepDeletedInDoubt = &keep, inDoubt
		})
		must(t, err)
		return summary
	}
	n.create("t", 1)
	save(week, false)
	_, err := n.DeleteTopics(t.Context(), "t")
	must(t, err)
	save(week, false)
	s.rewriteManifest(func(m *manifest) { m.Deleted[0].Noticed = m.Moment.Add(-2 * day) })
	if got := save(6*time.Minute, true); len(got.Deleted) != 1 || !strings.Contains(fmt.Sprint(got.Warnings), "--yes") {
		t.Errorf("the backup keeps %v, with the warnings %q", got.Deleted, got.Warnings)
	}
	if got := save(6*time.Minute, false); len(got.Deleted) > 0 {
		t.Errorf("after the confirmation the backup keeps %v", got.Deleted)
	}
}

func TestAReferringBackupWarnsOfAKeepAboveTheDeletionDelay(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	s, n := &site{t: t, bucket: b.testBucket, files: b.objects}, b.serve(t.TempDir())
	n.createTiered("t")
	n.fill("t", 2)
	n.awaitMoved("t", 2)
	if warnings := append(s.save(n, new(day)).Warnings, newSite(t, false).save(n, new(week)).Warnings...); len(warnings) > 0 {
		t.Errorf("a keep within the delay and a full backup have the warnings %q", warnings)
	}
	for _, keep := range []*time.Duration{new(week), nil} {
		if warnings := s.save(n, keep).Warnings; !strings.Contains(fmt.Sprint(warnings), deleteDelaySetting+"=604800000") {
			t.Errorf("the warnings are %q", warnings)
		}
	}
	copied := filepath.Join(b.dir, s.list().ClusterID, backupFolder)
	if l, err := List(t.Context(), copied, nil); err != nil || !strings.Contains(fmt.Sprint(l.Warnings), "--bucket") {
		t.Errorf("without the bucket the list is %+v, %v", l, err)
	}
}
