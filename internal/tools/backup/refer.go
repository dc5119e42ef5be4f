package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
)

// A backup in the bucket of its cluster refers to the remote segments of tiered partitions, and its
// files begin at partition.TieredTo. Every other backup fetches these records like all others.
//
// A restore may replace a commit marker (transactions.go), but it cannot change a remote segment.
// So TieredTo comes from an image that was read before the cut began. A segment is uploaded only
// when all its transactions have their markers, so the cut has their decisions and their markers.

// filesFrom returns the first offset that the files of a copy must have.
func (p *partition) filesFrom() int64 { return max(p.Start, p.TieredTo) }

// hasRecords reports whether a copy has files, or refers to segments.
func (p *partition) hasRecords() bool { return len(p.Files) > 0 || p.TieredTo > 0 }

// endsIn reports whether a list has the last segment to which a copy refers. The offsets do not
// show that, because a list begins again when tiering is turned off and on, or after a loss of
// metadata.
func (p *partition) endsIn(l *meta.RemoteList) bool {
	return l.EndsAt(p.TieredTo) && l.At(l.Find(p.TieredTo-1)).Name == p.LastSegment
}

// dropReferences lets a copy begin with its files.
func (p *partition) dropReferences() {
	p.Start = p.filesFrom()
	p.TieredTo = 0
	p.LastSegment = 0
	p.List = nil
	p.list = nil
}

// decodeList sets the list of a copy that refers to segments.
func (p *partition) decodeList(im *meta.Image) error {
	if p.TieredTo == 0 {
		return nil
	}
	p.list = im.RemoteList(p.TopicID, p.Number)
	if p.List != nil {
		r, _ := meta.DecodeRecord(p.List) // the check below fails without a list
		own, _ := r.(meta.RemoteListRecord)
		p.list = own.List
	}
	if l := p.list; !p.endsIn(l) || l.TopicID != p.TopicID || l.Partition != p.Number || l.Start > p.Start {
		return fmt.Errorf("its partition %s does not match its list of segments", p)
	}
	return nil
}

// listOf returns the list of a partition in the newest image, or nil.
func (s *saver) listOf(p *partition) *meta.RemoteList {
	return s.source.image.RemoteList(p.TopicID, p.Number)
}

// findMark sets the field mark. URLs do not identify a bucket, because the nodes may know it under
// another name or path.
func (s *saver) findMark() error {
	name := s.source.image.BucketMark()
	if s.segments == nil || name == "" || name == s.mark {
		return nil
	}
	found, err := s.segments.has(name)
	s.mark = ""
	if found {
		s.mark = name
	}
	return err
}

// refer moves TieredTo of all copies after a cut. before is the image from before that cut.
func (s *saver) refer(ctx context.Context, before *meta.Image) error {
	if err := s.findMark(); err != nil {
		return err
	}
	var grown []*replica
	for _, r := range s.sorted((*replica).working) {
		switch l := s.listOf(&r.partition); {
		case r.TieredTo > 0 && s.mark == "":
			s.note("%s is not in the bucket of the cluster, so the records to which it refers are copied", s.dir.path)
			r.renew()
		case r.TieredTo > 0 && !r.endsIn(l):
			s.note("%s: the cluster has dropped the segments to which the backup refers, so the partition is copied again", r)
			r.renew()
		}
		if s.mark != "" && r.uploadedTo(before) > r.filesFrom() {
			grown = append(grown, r)
		}
	}
	return inParallel(grown, func(r *replica) error { return s.referTo(ctx, r, before) })
}

// uploadedTo returns the end of the list in an image, but at most that of the cut.
func (r *replica) uploadedTo(im *meta.Image) int64 {
	return min(im.RemoteList(r.TopicID, r.Number).End(), r.goal)
}

// referTo replaces files of a copy by the new segments. It stops at a segment that is not whole or
// is a filler, because the files or the leader may have the last copy of its records.
func (s *saver) referTo(ctx context.Context, r *replica, before *meta.Image) error {
	l := s.listOf(&r.partition)
	if l.Len() == 0 || l.Generation != before.RemoteList(r.TopicID, r.Number).Generation {
		return nil
	}
	first, end := l.Find(r.filesFrom()), l.Find(r.uploadedTo(before))
	broken, err := s.segments.brokenSegments(l, first, end)
	if len(broken) > 0 {
		end = broken[0]
		s.note("%s: objects are missing or too short in %s, so the backup cannot refer to that segment and the later ones", r, s.segments.locate(l, end))
	}
	if err == nil {
		end = s.referableEnd(ctx, r, l, first, end)
	}
	if err != nil || end <= first {
		return err
	}
	last := l.At(end - 1)
	if r.TieredTo, r.LastSegment = last.End, last.Name; r.End <= r.TieredTo {
		r.End = r.TieredTo
		r.Last = batchID{}
		r.LastBytes = 0
	}
	r.dropBefore(r.Start)
	return nil
}

// keepLists makes sure that a new manifest has the list of each copy that refers to segments, and
// sets its mark. The metadata lacks that list if an earlier copy stays, as for a deleted topic.
func (s *saver) keepLists(m *manifest) {
	for _, p := range m.copies() {
		switch l := s.listOf(p); {
		case p.TieredTo == 0:
			continue
		case p.endsIn(l):
			p.Start = max(p.Start, l.Start)
			p.List = nil
			p.list = l
		case p.endsIn(p.list):
			p.Start, p.List = max(p.Start, p.list.Start), meta.AppendRecord(nil, meta.RemoteListRecord{List: p.list.Until(p.TieredTo)})
		default: // only an unfinished call has known that list
			m.Gaps = append(m.Gaps, fmt.Sprintf("possibly the records of %s below offset %d: the cluster has dropped their segments", p, p.TieredTo))
			p.dropReferences()
			p.Suspect = true // the next call that reaches the partition copies it again
			continue
		}
		m.Mark = cmp.Or(s.mark, s.previous.Mark, m.image.BucketMark())
	}
	if s.mark != "" && len(tieredTopics(m.image)) > 0 {
		m.Mark = s.mark
	}
}

// lostSegments describes the segments to which a new backup refers, and whose objects are missing
// or too short. The manifest does not name them, because the user may put the objects back. The
// segments of deleted topics are left out, because they expire as planned.
func (s *saver) lostSegments(ctx context.Context, m *manifest) (lost []string) {
	if s.mark == "" {
		return nil
	}
	referring := slices.DeleteFunc(slices.Clone(m.Partitions), func(p *partition) bool {
		return p.TieredTo == 0 || s.source.image.TopicByID(p.TopicID) == nil
	})
	var mu sync.Mutex // guards broken
	broken := map[*partition][]int{}
	err := inParallel(referring, func(p *partition) error {
		found, err := s.segments.brokenSegments(p.list, p.list.Find(p.Start), p.list.Find(p.TieredTo))
		mu.Lock()
		defer mu.Unlock()
		if len(found) > 0 {
			broken[p] = found
		}
		return err
	})
	if err != nil {
		return []string{fmt.Sprintf("possibly segments of tiered topics: their objects cannot be listed: %v", err)}
	}
	if len(broken) > 0 {
		_ = s.source.refreshPatiently(ctx) // with the older image, a segment that retention has just deleted counts as lost
	}
	for _, p := range referring {
		found := slices.DeleteFunc(broken[p], func(i int) bool { return p.Lost == "" && !hasSegment(s.listOf(p), p.list.At(i)) })
		if len(found) == 0 {
			continue
		}
		first, last := p.list.At(found[0]), p.list.At(found[len(found)-1])
		lost = append(lost, fmt.Sprintf("records of %s between the offsets %d and %d: objects of %s are missing or too short, first in %s; "+
			"put them back, or make a backup in a directory while the disks have these records",
			p, first.Base, last.End-1, text.Counted(len(found), "segment"), s.segments.locate(p.list, found[0])))
	}
	return lost
}

func hasSegment(l *meta.RemoteList, s meta.RemoteSegment) bool {
	i := l.Find(s.Base)
	return i < l.Len() && l.At(i) == s
}

// tieredTopics returns the names of the tiered topics.
func tieredTopics(im *meta.Image) []string {
	names := []string{}
	im.EachTopic(func(t *meta.Topic) bool {
		if t.Tiered() {
			names = append(names, t.Name)
		}
		return true
	})
	return names
}

var errSlowBucket = errors.New("the leader gets no records from the bucket; millrace cluster health shows whether it fails")

// explainRemote replaces the error of a fetch from an offset that may be only in the bucket.
func (s *saver) explainRemote(r *replica, offset int64, err error) error {
	l := s.listOf(&r.partition)
	switch i := l.Find(offset); {
	case i == l.Len():
	case err == errStalled:
		return errSlowBucket
	case errors.Is(err, kerr.CorruptMessage):
		return fmt.Errorf("an object in the folder %s of the cluster's bucket is missing or damaged; "+
			"put it back, or give up the older records with millrace topic trim %s:%d --before %d; "+
			"check first with millrace cluster health that the leader has the right bucket", remote.Folder(l, l.At(i)), r.Topic, r.Number, l.At(i).End)
	}
	return err
}

const deleteDelaySetting = "millrace.bucket.delete.delay.ms"

// checkDeleteDelay warns if a referring backup promises to keep deleted records for longer than the
// cluster keeps their segments.
func (s *saver) checkDeleteDelay(ctx context.Context, m *manifest) {
	flag, keep := "--keep", m.keep()
	if deleted := s.options.KeepDeleted; deleted != nil && *deleted > keep {
		flag, keep = "--keep-deleted", *deleted
	}
	if keep == 0 || m.kind() != Referring {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.options.Timeout)
	defer cancel()
	// A broker that does not describe its settings is named among the gaps of the backup.
	brokers, _ := kadm.NewClient(s.source.client).DescribeBrokerConfigs(ctx, s.source.responded...)
	delayMs := keep.Milliseconds()
	for _, b := range brokers {
		for _, c := range b.Configs {
			if ms, err := strconv.ParseInt(c.MaybeValue(), 10, 64); err == nil && c.Key == deleteDelaySetting {
				delayMs = min(delayMs, ms)
			}
		}
	}
	if delayMs < keep.Milliseconds() {
		s.warnings = append(s.warnings, fmt.Sprintf("%s is %s, but the cluster keeps the deleted segments of tiered topics only for %s, "+
			"and the backup has no copy of them; raise that time with millrace config set brokers %s=%d",
			flag, text.Duration(keep), text.Duration(time.Duration(delayMs)*time.Millisecond), deleteDelaySetting, keep.Milliseconds()))
	}
}
