package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
)

// parallelRequests is the number of objects that are read at once.
const parallelRequests = 16

// The classes of faults.
const (
	Missing   = "missing"
	WrongSize = "wrong_size"
	Damaged   = "damaged" // an index can have this class; a part only with ReadData
)

// Verdict is the result of Verify. Its JSON fields are the output of a command.
type Verdict struct {
	Segments int     `json:"segments"`  // number of segments that were checked
	ReadData bool    `json:"read_data"` // the checksums of the records were compared, too
	Faults   []Fault `json:"faults"`    // faults, sorted by object
	// Unused has the objects in the cluster's own folder that belong to no listed segment, to no
	// running upload and to no planned deletion.
	Unused []Unused `json:"unused"`
	// Uploading is the size of the segments that begin at or after the end of their partition's
	// list of remote segments. Their upload may still be running. Dropped is the size of the
	// segments that were removed from such a list and wait for their deletion.
	Uploading int64 `json:"uploading_bytes"`
	Dropped   int64 `json:"dropped_bytes"`
}

// Fault is an object of a segment that cannot be read.
type Fault struct {
	Object    string `json:"object"`
	Class     string `json:"class"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from_offset"` // first offset of the records that the fault affects
	To        int64  `json:"to_offset"`   // end offset of the affected records, exclusive
	Detail    string `json:"detail,omitempty"`
}

// Unused is a folder whose objects are all unused, or a single object.
type Unused struct {
	Name    string `json:"name"`
	Objects int    `json:"objects"`
	Bytes   int64  `json:"bytes"`
}

// sum describes the objects directly in one folder. The memory of Verify grows with the segments,
// not with their parts.
type sum struct {
	objects int
	bytes   int64
}

// Verify checks that the segments of an image have all their objects, with the right sizes. It reads
// each index, and the records only with ReadData. The cluster may run meanwhile: reread returns its
// present image.
func (b *Bucket) Verify(ctx context.Context, before *meta.Image, reread func() (*meta.Image, error)) (*Verdict, error) {
	sums := map[string]sum{}
	writers := map[string]bool{before.BucketFolder(): true}
	eachSegment(before, func(l *meta.RemoteList, s meta.RemoteSegment) { writers[l.Writer(s.Base)] = true })
	for id := range writers {
		var found map[string]sum
		if err := b.list(ctx, remote.TopicsFolder(id), func() { found = map[string]sum{} }, func(o objstore.Object) {
			folder, _ := path.Split(o.Name)
			found[folder] = sum{found[folder].objects + 1, found[folder].bytes + o.Size}
		}); err != nil {
			return nil, err
		}
		maps.Copy(sums, found)
	}
	v, err := b.checkSegments(ctx, before, sums)
	if err != nil {
		return nil, err
	}
	after, err := reread()
	if err != nil {
		return nil, err
	}
	v.dropFaultsOutside(after)
	v.addUnlisted(before, after, sums)
	slices.SortFunc(v.Faults, func(a, b Fault) int { return cmp.Compare(a.Object, b.Object) })
	slices.SortFunc(v.Unused, func(a, b Unused) int { return cmp.Compare(a.Name, b.Name) })
	return v, nil
}

func (b *Bucket) checkSegments(ctx context.Context, im *meta.Image, sums map[string]sum) (*Verdict, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	v := &Verdict{Segments: im.RemoteSegments(), ReadData: b.ReadData, Faults: []Fault{}, Unused: []Unused{}}
	var mu sync.Mutex // guards v
	var running sync.WaitGroup
	slots := make(chan struct{}, parallelRequests)
	eachSegment(im, func(l *meta.RemoteList, s meta.RemoteSegment) {
		if ctx.Err() != nil {
			return
		}
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			faults, unused, err := b.checkSegment(ctx, l, s, sums[remote.Folder(l, s)])
			if err != nil {
				cancel(err)
			}
			mu.Lock()
			defer mu.Unlock()
			v.Faults, v.Unused = append(v.Faults, faults...), append(v.Unused, unused...)
		})
	})
	running.Wait()
	return v, context.Cause(ctx)
}

// checkSegment lists the folder of a segment only if its sum differs from the index.
func (b *Bucket) checkSegment(ctx context.Context, l *meta.RemoteList, s meta.RemoteSegment, found sum) (faults []Fault, unused []Unused, err error) {
	folder := remote.Folder(l, s)
	fault := func(object, class string, from, to int64, detail string) {
		if to > l.Start {
			faults = append(faults, Fault{object, class, l.Topic, l.Partition, max(from, l.Start), to, detail})
		}
	}
	if found.objects == 0 {
		fault(folder, Missing, s.Base, s.End, "the whole segment")
		return faults, nil, nil
	}
	var x *remote.Index
	data, err := b.get(ctx, remote.IndexName(folder), remote.MaxIndexBytes)
	if err == nil {
		x, err = remote.ParseIndexOf(s, data)
	}
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		fault(remote.IndexName(folder), Missing, s.Base, s.End, "")
		return faults, nil, nil
	case errors.Is(err, remote.ErrDamaged), errors.Is(err, objstore.ErrTooLarge):
		fault(remote.IndexName(folder), Damaged, s.Base, s.End, err.Error())
		return faults, nil, nil
	case err != nil:
		return nil, nil, err
	}
	for i := 0; b.ReadData && i < len(x.Parts); i++ {
		p := &x.Parts[i]
		class, detail, err := b.readPart(ctx, remote.PartName(folder, p), p)
		if err != nil {
			return nil, nil, err
		}
		if class != "" {
			fault(remote.PartName(folder, p), class, p.Base, p.End, detail)
		}
	}
	want := sum{1 + len(x.Parts), int64(len(data))}
	for _, p := range x.Parts {
		want.bytes += int64(p.Size)
	}
	if found == want {
		return faults, nil, nil
	}
	var sizes map[string]int64
	if err := b.list(ctx, folder, func() { sizes = map[string]int64{} }, func(o objstore.Object) { sizes[o.Name] = o.Size }); err != nil {
		return nil, nil, err
	}
	delete(sizes, remote.IndexName(folder))
	for _, p := range x.Parts {
		name := remote.PartName(folder, &p)
		switch size, ok := sizes[name]; {
		case b.ReadData: // readPart has reported it
		case !ok:
			fault(name, Missing, p.Base, p.End, "")
		case size != int64(p.Size):
			fault(name, WrongSize, p.Base, p.End, fmt.Sprintf("%d bytes instead of %d", size, p.Size))
		}
		delete(sizes, name)
	}
	for name, size := range sizes {
		if path.Dir(name)+"/" == folder { // deeper folders have sums of their own
			unused = append(unused, Unused{name, 1, size})
		}
	}
	return faults, unused, nil
}

// readPart downloads a part, and returns the class of its fault, or "".
func (b *Bucket) readPart(ctx context.Context, name string, p *remote.Part) (class, detail string, err error) {
	size := 0
	err = p.CheckDownload(func() ([]byte, error) {
		data, err := b.get(ctx, name, int(p.Size))
		size = len(data)
		return data, err
	})
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return Missing, "", nil
	case errors.Is(err, objstore.ErrTooLarge):
		return WrongSize, fmt.Sprintf("more than %d bytes", p.Size), nil
	case !errors.Is(err, remote.ErrDamaged):
		return "", "", err
	case size != int(p.Size):
		return WrongSize, fmt.Sprintf("%d bytes instead of %d", size, p.Size), nil
	}
	return Damaged, err.Error(), nil
}

// dropFaultsOutside removes the faults of segments that have left their list during the check.
func (v *Verdict) dropFaultsOutside(im *meta.Image) {
	v.Faults = slices.DeleteFunc(v.Faults, func(f Fault) bool {
		var l *meta.RemoteList
		if t := im.TopicByName(f.Topic); t != nil {
			l = im.RemoteList(t.ID, f.Partition)
		}
		i := l.Find(f.To - 1)
		return i == l.Len() || !strings.HasPrefix(f.Object, remote.Folder(l, l.At(i)))
	})
}

// fate says what happens to the segments in the folder of a partition that are in no list.
type fate struct {
	droppedBefore int64 // lower base offsets wait for their deletion
	uploadedFrom  int64 // lowest base offset at which an upload may be running
}

// fatesOf returns the fates by folder, for any moment between two images.
func fatesOf(images ...*meta.Image) map[string]*fate {
	fates := map[string]*fate{}
	for _, im := range images {
		of := func(l *meta.RemoteList, generation int32) *fate {
			folder := remote.PartitionFolder(im.BucketFolder(), l, generation)
			if fates[folder] == nil {
				fates[folder] = &fate{uploadedFrom: math.MaxInt64}
			}
			return fates[folder]
		}
		im.EachRemoteList(func(l *meta.RemoteList) bool {
			for _, d := range l.Drops {
				f := of(l, d.Generation)
				f.droppedBefore = max(f.droppedBefore, d.Before)
			}
			return true
		})
		im.EachTopic(func(t *meta.Topic) bool {
			for i := int32(0); t.Tiered() && int(i) < len(t.Partitions); i++ {
				l := cmp.Or(im.RemoteList(t.ID, i), &meta.RemoteList{TopicID: t.ID, Topic: t.Name, Partition: i})
				f := of(l, l.Generation)
				f.uploadedFrom = min(f.uploadedFrom, l.End())
			}
			return true
		})
	}
	return fates
}

// addUnlisted sorts the objects of the cluster's own folder that the first image does not list. It
// changes sums.
func (v *Verdict) addUnlisted(before, after *meta.Image, sums map[string]sum) {
	eachSegment(before, func(l *meta.RemoteList, s meta.RemoteSegment) { delete(sums, remote.Folder(l, s)) })
	fates := fatesOf(before, after)
	for folder, found := range sums {
		if !strings.HasPrefix(folder, remote.TopicsFolder(before.BucketFolder())) {
			continue
		}
		above, _ := path.Split(strings.TrimSuffix(folder, "/"))
		base, _, isSegment := remote.SegmentOf(above, folder)
		switch f := fates[above]; {
		case f != nil && isSegment && base < f.droppedBefore:
			v.Dropped += found.bytes
		case f != nil && isSegment && base >= f.uploadedFrom:
			v.Uploading += found.bytes
		default:
			v.Unused = append(v.Unused, Unused{folder, found.objects, found.bytes})
		}
	}
}
