package tier

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/replica"
)

// maxLosses limits the objects that a node remembers as lost.
const maxLosses = 1000

// Loss is an object that a read has found missing or damaged, or that the store has refused.
type Loss struct {
	Topic     string
	Partition int32
	From, To  int64 // the offsets of its segment
	Object    string
	Problem   string // the error of the store; "": the object is missing or damaged
}

// losses remembers lost objects until one is read again, or its segment has left the list.
type losses struct {
	mu       sync.Mutex
	byObject map[string]loss
	retrying bool
}

type loss struct {
	p       *replica.Partition
	problem string
	size    int   // size of a refused part; 0 for an index
	triedAt int64 // ms
}

func (l *losses) add(object string, what loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byObject == nil {
		l.byObject = map[string]loss{}
	}
	if _, known := l.byObject[object]; known || len(l.byObject) < maxLosses {
		l.byObject[object] = what
	}
}

// noteRefused handles a read that has failed with another error than those of isLost. If the bucket
// serves the mark, the failure belongs to this object, as after a rule has archived it. The success
// of other requests must not hide that. It blocks.
func (s *Service) noteRefused(p *replica.Partition, object string, size int, err error) {
	if s.stopped() || s.bucket.markFails.Load() {
		return
	}
	if _, wrong := s.bucket.checkMark(s.image.Load()); wrong == nil {
		s.losses.add(object, loss{p: p, problem: err.Error(), size: size, triedAt: s.o.Now()})
	}
}

// retryRefused reads the refused object that was not tried for the longest time, and after a
// success the next one. So the report of a short failure ends although its reader has left.
func (s *Service) retryRefused() {
	l, now := &s.losses, s.o.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	object, oldest := "", loss{triedAt: now - probeEvery}
	for _, name := range slices.Sorted(maps.Keys(l.byObject)) {
		if what := l.byObject[name]; what.problem != "" && what.triedAt < oldest.triedAt {
			object, oldest = name, what
		}
	}
	if object == "" || l.retrying {
		return
	}
	l.retrying = true
	s.o.Go(func() {
		_, err := s.bucket.get(object, nil, cmp.Or(oldest.size, remote.MaxIndexBytes))
		_, isListed := lossOf(oldest.p, object)
		switch {
		case err == nil || !isListed:
			l.remove(object)
		case isLost(err):
			s.cache.noteLost(oldest.p, object, err)
		default:
			oldest.triedAt = s.o.Now()
			l.add(object, oldest)
			s.noteRefused(oldest.p, object, oldest.size, err)
		}
		l.mu.Lock()
		l.retrying = false
		l.mu.Unlock()
		if err == nil {
			s.retryRefused()
		}
	})
}

func (l *losses) remove(object string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byObject, object)
}

// list returns the losses by the names of their objects, and forgets those that do not matter.
func (l *losses) list() (all []Loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for object, what := range l.byObject {
		if found, ok := lossOf(what.p, object); ok {
			found.Problem = what.problem
			all = append(all, found)
		} else {
			delete(l.byObject, object)
		}
	}
	slices.SortFunc(all, func(a, b Loss) int { return cmp.Compare(a.Object, b.Object) })
	return all
}

// lossOf returns false unless the list of the partition has the segment of the object.
func lossOf(p *replica.Partition, object string) (Loss, bool) {
	digits, _, _ := strings.Cut(path.Base(path.Dir(object)), "-")
	base, _ := strconv.ParseInt(digits, 10, 64) // the comparison below finds all errors
	l := p.RemoteList()
	i := l.Find(base)
	if p.Removed() || i == l.Len() || !strings.HasPrefix(object, remote.Folder(l, l.At(i))) {
		return Loss{}, false
	}
	return Loss{p.Topic.Name, p.Index, max(base, l.Start), l.At(i).End, object, ""}, true
}
