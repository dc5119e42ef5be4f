package tier

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
)

const (
	// patience is the time for which the bytes of a request may stand still.
	patience = 10 * time.Second
	// probeEvery is the time in ms between two checks of a bucket that fails.
	probeEvery = 10_000
	// warnEvery is the time in ms between two messages about the same kind of failure.
	warnEvery = 60_000
	// forgetAfter is the time in ms for which a failed write or deletion is reported, unless it is
	// repeated.
	forgetAfter = 2 * 60_000
)

// kind is a kind of request. A bucket may allow one and refuse another.
type kind int

const (
	reading kind = iota
	writing
	deleting // includes lists
	kinds
)

func (k kind) String() string { return [...]string{"read", "write", "delete"}[k] }

// bucket runs requests, and knows whether they fail. Its methods block, except tick.
type bucket struct {
	s   *Service
	ctx context.Context // ends with the service

	opening  sync.Mutex
	store    objstore.Store
	openedAt int64        // ms
	endpoint atomic.Value // endpoint of the last store in S3, as a string

	uploaded, downloaded, deleted, requests, errors atomic.Int64

	markFails atomic.Bool // the last read of the mark has failed
	hasFolder atomic.Bool // no other cluster writes to the folder of this one
	choosing  atomic.Bool // a request for such a folder is on its way

	mu       sync.Mutex
	failures [kinds]failure
	probing  bool
	probedAt int64  // ms; 0: never
	found    string // the mark that is known to be in this bucket
	proposed string // the mark that this node offers if the cluster has none
}

// failure is a series of failed requests.
type failure struct {
	err                 error // error of the last request; nil: it has succeeded
	since, at, warnedAt int64 // ms
}

func (b *bucket) open(ctx context.Context) (s objstore.Store, err error) {
	b.opening.Lock()
	defer b.opening.Unlock()
	if b.store == nil {
		b.store, err = b.s.o.Open(ctx)
		b.openedAt = b.s.o.Now()
		if server, ok := b.store.(interface{ Endpoint() string }); ok {
			b.endpoint.Store(server.Endpoint())
		}
	}
	return b.store, err
}

// reloadKeys makes the next request read the AWS files again, which may have new keys. It does so
// at most once in probeEvery, because each store has its own connections.
func (b *bucket) reloadKeys() {
	b.opening.Lock()
	defer b.opening.Unlock()
	if b.s.o.Now()-b.openedAt >= probeEvery {
		b.store = nil
	}
}

// do runs a request, and records its result.
func (b *bucket) do(k kind, request func(context.Context, objstore.Store) error) error {
	s, err := b.open(b.ctx)
	if err == nil {
		b.requests.Add(1)
		err = objstore.Watch(b.ctx, s, patience, func(ctx context.Context) error { return request(ctx, s) })
	}
	if e, ok := errors.AsType[*objstore.Error](err); ok && e.Denied {
		b.reloadKeys()
	}
	if isLost(err) {
		b.note(k, nil)
	} else {
		b.note(k, err)
	}
	return err
}

// isLost reports whether an object is missing or damaged, in a bucket that works.
func isLost(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrTooLarge) || errors.Is(err, remote.ErrDamaged)
}

// note records the result of a request, and logs the begin and the end of failures.
func (b *bucket) note(k kind, err error) {
	if b.s.stopped() {
		return
	}
	now := b.s.o.Now()
	b.mu.Lock()
	f := &b.failures[k]
	recovered := err == nil && f.err != nil && f.warnedAt >= f.since
	if err != nil && f.err == nil {
		f.since = now
	}
	warns := err != nil && (f.warnedAt == 0 || now-f.warnedAt >= warnEvery)
	f.err, f.at = err, now
	if warns {
		f.warnedAt = now
	}
	b.mu.Unlock()
	if err != nil {
		b.errors.Add(1)
	}
	if warns {
		b.s.o.Log.Warn("a request to the bucket has failed and is repeated", "request", k.String(), "err", err)
	} else if recovered {
		b.s.o.Log.Info("the bucket works again", "request", k.String())
	}
}

func (b *bucket) put(name string, data []byte) error {
	err := b.do(writing, func(ctx context.Context, s objstore.Store) error { return s.Put(ctx, name, data) })
	if err == nil {
		b.uploaded.Add(int64(len(data)))
	}
	return err
}

// get appends an object to dst.
func (b *bucket) get(name string, dst []byte, limit int) (data []byte, err error) {
	err = b.do(reading, func(ctx context.Context, s objstore.Store) (err error) {
		data, err = s.Get(ctx, name, dst, limit)
		return err
	})
	if err == nil {
		b.downloaded.Add(int64(len(data)))
	}
	return data, err
}

// getIndex reads the index of a segment.
func (b *bucket) getIndex(l *meta.RemoteList, s meta.RemoteSegment) (*remote.Index, error) {
	data, err := b.get(remote.IndexName(remote.Folder(l, s)), nil, remote.MaxIndexBytes)
	if err != nil {
		return nil, err
	}
	return remote.ParseIndexOf(s, data)
}

// tick checks the bucket after the start, so that a wrong setting is reported before any topic needs
// it. It repeats that while reads fail. It forgets other failures whose requests have ended.
func (b *bucket) tick() {
	now := b.s.o.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for k := writing; k < kinds; k++ {
		if f := &b.failures[k]; now-f.at > forgetAfter {
			f.err = nil
		}
	}
	if b.probing || (b.probedAt != 0 && ((b.failures[reading].err == nil && !b.markFails.Load()) || now-b.probedAt < probeEvery)) {
		return
	}
	b.probing = true
	b.s.o.Go(func() {
		_, _ = b.checkMark(b.s.image.Load()) // note has recorded the error
		b.mu.Lock()
		defer b.mu.Unlock()
		b.probing, b.probedAt = false, max(1, b.s.o.Now())
	})
}

// checkMark reads the mark of an image. It returns an error if this is not the bucket in which the
// cluster has its segments.
func (b *bucket) checkMark(im *meta.Image) (exists bool, err error) {
	name := im.BucketMark()
	if name == "" {
		name = remote.MarkName(im.BucketFolder(), 0)
	}
	err = b.do(reading, func(ctx context.Context, s objstore.Store) error {
		_, err := s.Get(ctx, name, nil, 1<<20)
		switch exists = err == nil; {
		case !errors.Is(err, objstore.ErrNotFound):
			return err
		case im.RemoteSegments() == 0:
			return nil
		}
		return &objstore.Error{
			Problem: fmt.Sprintf("%s is not the bucket in which this cluster has its segments: it lacks the object %s", s, name),
			Remedy:  "give all nodes the same millrace.bucket, and share a directory between them; if only that object was deleted, create it again, empty",
		}
	})
	b.markFails.Store(err != nil)
	b.mu.Lock()
	defer b.mu.Unlock()
	if exists {
		b.found = name
	} else if err == nil || b.found == name {
		b.found = ""
	}
	return exists, err
}

// errNewMark means that the caller should try again soon.
var errNewMark = errors.New("the controller does not have the mark of the bucket yet")

// mark returns the mark of the cluster, which this bucket has. The first node that needs one writes
// it, and proposes it to the controller.
func (b *bucket) mark() (string, error) {
	if err := b.chooseFolder(b.s.image.Load()); err != nil {
		return "", err
	}
	im := b.s.image.Load()
	b.mu.Lock()
	if remote.FolderOfMark(b.proposed) != im.BucketFolder() {
		b.proposed = remote.MarkName(im.BucketFolder(), b.s.o.Rand())
	}
	exists, proposed := b.found != "" && b.found == im.BucketMark(), b.proposed
	b.mu.Unlock()
	var err error
	if !exists {
		exists, err = b.checkMark(im)
	}
	if err != nil || (exists && im.OwnsBucketMark()) {
		return im.BucketMark(), err
	}
	if err := b.put(proposed, nil); err != nil {
		return "", err
	}
	b.s.o.Commit(&meta.RemoteChange{Mark: &meta.BucketMarkChange{Was: im.BucketMark(), Name: proposed}}, func(error) {}) // the next call sees the result
	return "", errNewMark
}

// confirm returns an error unless the bucket still has the result of mark. A bucket can change
// while the node runs, for example when a share is unmounted.
func (b *bucket) confirm(mark string) error {
	im := b.s.image.Load()
	exists, err := b.checkMark(im)
	if err == nil && (!exists || im.BucketMark() != mark) {
		return errNewMark
	}
	return err
}
