package sim

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// bucket is the object store of a cluster. It delays and fails requests, loses responses and has
// outages. A PUT may take effect after its writer has given up or has died.
type bucket struct {
	w         *world
	objects   map[string][]byte
	late      []object        // PUTs that nobody waits for
	deleted   map[string]bool // names that any broker has deleted at any time
	doomed    map[string]bool // objects that must be gone at the end
	downUntil int64           // ms
}

type object struct {
	name string
	data []byte
}

var errBucket = errors.New("the bucket does not respond")

func (b *bucket) isDown() bool { return b.downUntil > b.w.now }

// write stores an object. An object that is written again after its drop may stay for ever.
func (b *bucket) write(o object) {
	if old, exists := b.objects[o.name]; exists && !bytes.Equal(old, o.data) {
		b.w.fail("bucket: the object %s is replaced by other bytes", o.name)
	}
	b.objects[o.name] = o.data
	delete(b.doomed, o.name)
}

// completeLate completes a PUT that nobody waits for.
func (b *bucket) completeLate() {
	if len(b.late) == 0 {
		return
	}
	i := b.w.r.IntN(len(b.late))
	b.w.tell("the bucket stores %s late", b.late[i].name)
	b.write(b.late[i])
	b.late = slices.Delete(b.late, i, i+1)
}

// names returns the sorted names with a prefix.
func (b *bucket) names(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.objects)), func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// bucketClient is the store.Store of a broker in one life. Only its threads call it.
type bucketClient struct {
	*bucket
	of *tierNode
}

// travel lets other events happen during a request, and reports whether the request succeeds.
func (c bucketClient) travel() bool {
	w, until := c.w, c.w.now
	if (!w.healing && w.r.IntN(10) == 0) || c.isDown() {
		until += int64(w.r.IntN(300))
	}
	c.of.threads.wait(func() bool { return w.now >= until })
	return !c.isDown() && (w.healing || w.r.IntN(20) > 0)
}

func (c bucketClient) Put(_ context.Context, name string, data []byte) error {
	o, died := object{name, bytes.Clone(data)}, true
	defer func() {
		if died { // the thread was abandoned in travel
			c.late = append(c.late, o)
			c.w.sum.Bucket.DeadWriters++
		}
	}()
	ok := c.travel()
	died = false
	c.w.tell("broker %d puts %s: %v", c.of.n.id, name, ok)
	if ok {
		c.write(o)
		return nil
	}
	switch c.w.r.IntN(3) {
	case 0: // only the response is lost
		c.write(o)
	case 1:
		c.late = append(c.late, o)
	}
	return errBucket
}

func (c bucketClient) Get(_ context.Context, name string, dst []byte, limit int) ([]byte, error) {
	ok := c.travel()
	data, exists := c.objects[name]
	c.w.tell("broker %d gets %s: %v, exists %v", c.of.n.id, name, ok, exists)
	switch {
	case !ok:
		return dst, errBucket
	case !exists:
		c.of.metDeleted = c.of.metDeleted || c.deleted[name]
		return dst, objstore.ErrNotFound
	case len(data) > limit:
		return dst, objstore.ErrTooLarge
	}
	return append(dst, data...), nil
}

func (c bucketClient) List(_ context.Context, prefix string, f func(objstore.Object) error) error {
	ok, names := c.travel(), c.names(prefix)
	for _, i := range c.w.r.Perm(len(names)) {
		if !ok && c.w.r.IntN(2) == 0 {
			break
		}
		if err := f(objstore.Object{Name: names[i], Size: int64(len(c.objects[names[i]]))}); err != nil {
			return err
		}
	}
	if !ok {
		return errBucket
	}
	return nil
}

func (c bucketClient) Delete(_ context.Context, name string) error {
	ok := c.travel()
	c.w.tell("broker %d deletes %s: %v", c.of.n.id, name, ok)
	if ok || c.w.r.IntN(2) == 0 {
		c.w.tiering.checkDeletion(name)
		delete(c.objects, name)
		delete(c.doomed, name)
		c.deleted[name] = true
		c.w.sum.Bucket.Deleted++
	}
	if !ok {
		return errBucket
	}
	return nil
}

func (bucketClient) String() string { return bucketURL }
