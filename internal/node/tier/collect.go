package tier

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

const (
	maxCollecting = 4 // lists whose objects are deleted at the same time
	// collectEvery is the longest time in ms between two looks at the lists, while any has drops.
	collectEvery = 30_000
	// listedAtOnce limits the names in memory. A larger folder is listed again.
	listedAtOnce = 10_000
)

// collector deletes the objects of dropped segments after millrace.bucket.delete.delay.ms. It works
// on the controller's node, and only in the folder of this cluster. It deletes by offsets that the
// image names, so it includes the objects of failed uploads. It never deletes an object merely
// because the image does not know it.
//
// A drop is a committed fact, so a node that is no longer the controller does no harm.
type collector struct {
	s      *Service
	warned atomic.Bool // the warning about objects that stay in a shared folder has been logged

	mu      sync.Mutex
	queue   []deletion
	running int
	lastAt  int64 // ms
	// refusals has the drops whose last attempt the store has refused. The success of other
	// deletions does not clear them.
	refusals map[listKey]failure
}

type listKey struct {
	topic     wire.UUID
	partition int32
}

// deletion stands for the drops of one generation of a list that are due.
type deletion struct {
	list *meta.RemoteList
	meta.RemoteDrop
}

func (c *collector) tick() {
	im, now := c.s.image.Load(), c.s.o.Now()
	if im.RemoteDrops() == 0 || !c.s.o.Controls() {
		return
	}
	delay := c.s.o.Config.Int64("millrace.bucket.delete.delay.ms")
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running > 0 || (c.lastAt != 0 && now-c.lastAt < min(delay/10, collectEvery)) {
		return
	}
	c.lastAt = now
	wall, lacksTime := c.s.expiryTime(), false
	if wall == 0 {
		return // The delay of a drop must not begin at a wrong time either.
	}
	im.EachRemoteList(func(l *meta.RemoteList) bool {
		lacksTime = lacksTime || slices.ContainsFunc(l.Drops, func(d meta.RemoteDrop) bool { return d.At == 0 })
		if d, ok := dueDrops(l, wall, delay); ok {
			c.queue = append(c.queue, deletion{l, d})
		}
		return true
	})
	if lacksTime {
		c.running++
		c.s.o.Go(func() { c.commit(&meta.RemoteChange{Time: &meta.RemoteTimeRecord{At: wall}}) })
	}
	for ; c.running < min(maxCollecting, len(c.queue)); c.running++ {
		c.s.o.Go(c.next)
	}
}

// dueDrops merges the first drops of a list whose delay has passed.
func dueDrops(l *meta.RemoteList, wall, delay int64) (due meta.RemoteDrop, ok bool) {
	for i, d := range l.Drops {
		switch {
		case d.At == 0 || wall-d.At < delay || d.Generation != l.Drops[0].Generation:
			return due, ok
		case i == 0:
			due, ok = d, true
		default:
			due.From, due.Before = min(due.From, d.From), d.Before
		}
	}
	return due, ok
}

// commit sends a change, and then continues with the queue. After an error the next tick tries again.
func (c *collector) commit(change *meta.RemoteChange) {
	c.s.o.Commit(change, func(error) { c.s.o.Go(c.next) })
}

func (c *collector) next() {
	c.mu.Lock()
	if len(c.queue) == 0 || c.s.stopped() || !c.s.o.Controls() {
		c.queue = nil
		c.running--
		c.mu.Unlock()
		return
	}
	d := c.queue[0]
	c.queue = c.queue[1:]
	c.mu.Unlock()
	err := c.deleteObjects(&d)
	c.note(listKey{d.list.TopicID, d.list.Partition}, err)
	if err != nil {
		c.s.o.Go(c.next)
		return
	}
	forget := meta.RemoteForgetRecord{TopicID: d.list.TopicID, Partition: d.list.Partition, Generation: d.Generation, Before: d.Before}
	c.commit(&meta.RemoteChange{Forget: &forget})
}

// note records the result of a deletion. The failures of a whole bucket have their own report.
func (c *collector) note(key listKey, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || err == errNewMark || err == errNewFolder || c.s.bucket.markFails.Load() {
		delete(c.refusals, key)
		return
	}
	if c.refusals == nil {
		c.refusals = map[listKey]failure{}
	}
	now := c.s.o.Now()
	c.refusals[key] = failure{err: err, since: cmp.Or(c.refusals[key].since, now), at: now}
}

// oldestRefusal forgets the refusals that this node no longer repeats, and returns the oldest other
// one.
func (c *collector) oldestRefusal(now int64) (oldest failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.refusals, func(_ listKey, f failure) bool { return now-f.at > forgetAfter })
	for _, f := range c.refusals {
		if oldest.err == nil || f.since < oldest.since {
			oldest = f
		}
	}
	return oldest
}

var errEnough = errors.New("enough names")

func (c *collector) deleteObjects(d *deletion) error {
	b := c.s.bucket
	mark, err := b.mark()
	if err == nil {
		err = b.confirm(mark) // in another bucket the drop would be forgotten without an effect
	}
	if err != nil {
		return err
	}
	im := c.s.image.Load()
	if remote.FolderOfMark(mark) != im.BucketFolder() {
		return errNewFolder
	}
	if im.NeedsBucketFolder() { // the cluster has not finished its upgrade
		return c.deleteInSharedFolder(d, mark, nil)
	}
	if former := im.FormerMark(); former != "" {
		if err := c.deleteInSharedFolder(d, former, im.FormerList(d.list)); err != nil {
			return err
		}
	}
	return c.deleteIn(remote.FolderOfMark(mark), d, func(int64, uint64) bool { return true })
}

// deleteInSharedFolder deletes in the folder of a mark, to which another restore of the same backup
// may write. If the folder has another mark, it deletes only the segments of the list own, which
// may be nil.
func (c *collector) deleteInSharedFolder(d *deletion, mark string, own *meta.RemoteList) error {
	b, folder := c.s.bucket, remote.FolderOfMark(mark)
	unlisted := map[uint64]bool{} // keyed by the names of the segments
	err := c.deleteIn(folder, d, func(base int64, name uint64) bool {
		i := own.Find(base)
		listed := i < own.Len() && own.At(i).Base == base && own.At(i).Name == name
		if !listed {
			unlisted[name] = true
		}
		return listed
	})
	if err != nil || len(unlisted) == 0 {
		return err
	}
	// The writer of these segments has written its mark before them.
	switch shared, err := b.isShared(mark); {
	case err != nil:
		return err
	case !shared:
		return c.deleteIn(folder, d, func(_ int64, name uint64) bool { return unlisted[name] })
	case !c.warned.Swap(true):
		c.s.o.Log.Warn("objects of deleted records stay in the bucket, because another restore of the same backup may have written them",
			"folder", folder, "topic", d.list.Topic, "remedy", "delete the folder when millrace bucket status of each cluster shows it as unused")
	}
	return nil
}

// deleteIn deletes those objects of a drop in the folder of a cluster whose segments isOwn accepts.
func (c *collector) deleteIn(cluster string, d *deletion, isOwn func(base int64, name uint64) bool) error {
	b, folder := c.s.bucket, remote.PartitionFolder(cluster, d.list, d.Generation)
	for {
		var names []string
		err := b.do(deleting, func(ctx context.Context, s objstore.Store) error {
			err := s.List(ctx, remote.PrefixOf(folder, d.From, d.Before), func(o objstore.Object) error {
				if base, name, ok := remote.SegmentOf(folder, o.Name); ok && base < d.Before && isOwn(base, name) {
					names = append(names, o.Name)
				}
				if len(names) == listedAtOnce {
					return errEnough
				}
				return nil
			})
			if errors.Is(err, errEnough) {
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := b.do(deleting, func(ctx context.Context, s objstore.Store) error { return s.Delete(ctx, name) }); err != nil {
				return err
			}
			b.deleted.Add(1)
		}
		if len(names) < listedAtOnce {
			return nil
		}
	}
}
