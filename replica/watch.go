package replica

import "slices"

// A reader that has all records of a partition watches it instead of reading it again and again.
// The result of its Read depends on few things, and each of them tells the watchers when it changes:
//
//	high watermark   storeHighWatermarkLocked, which is its only writer
//	role             wakeAllLocked, which also reports a failed flush
//	acknowledged     noteAcknowledgedLocked
//	log start        noteLogStart
//	replicas, ISR    become, because they decide the result of Preferred
//	the log itself   ReplaceLog, and logChanged after a truncation or a reset
//
// Watch refuses every other reader. So the last stable offset, downloads and damaged batches need
// no notification, because they concern only a reader below the high watermark. Package engine
// reports nothing when it takes a log offline, or moves its start while it opens it. Neither gives
// a reader new records, but a watcher should read again from time to time to learn of it.

// A Watcher is told of the changes of one partition. Its methods are called under the lock of the
// partition, so they must not block or call the partition.
type Watcher interface {
	// Changed reports that another Read may have another result. It may be called several times.
	Changed()
	// Parked returns the fetch that new records should wake, or nil. Changed is called before.
	Parked() *Parked
}

// WatchOptions describe the reader of Partition.Watch.
type WatchOptions struct {
	Watcher   Watcher
	Offset    int64
	Committed bool
	Rack      string // the argument of Preferred; "": the reader does not call it
}

// Watch registers w until the partition changes, or until Leave. r is the result of a Read without
// an error. Watch returns false if the reader has to read again at its next fetch: it is not at the
// high watermark, the partition has changed since r, or it may get a preferred replica. w may
// still be registered here from an earlier call. A registration does not keep the log open.
func (p *Partition) Watch(w *ReadWaiter, o WatchOptions, r *ReadResult) bool {
	if o.Offset != r.HighWatermark {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	unchanged := p.opened.Load() && p.role.Load() == r.role && p.highWatermark.Load() == r.HighWatermark && p.LogStart() == r.LogStart
	if !unchanged || p.acknowledged.Load() > r.HighWatermark || p.hasFollowerInLocked(o.Rack) {
		return false
	}
	w.watcher = o.Watcher
	w.Committed = o.Committed
	w.seen = r.HighWatermark
	if !w.link.Linked() {
		p.mu.reads.PushFront(w, &w.link)
	}
	p.mu.hasWatchersToTell = true
	return true
}

// hasFollowerInLocked reports whether Preferred can ever choose a follower for a rack.
func (p *Partition) hasFollowerInLocked(rack string) bool {
	if rack == "" || p.mu.leading == nil {
		return false
	}
	im := p.table.image.Load()
	return slices.ContainsFunc(p.mu.state.Replicas, func(id int32) bool {
		b := im.Broker(id)
		return b != nil && b.Rack == rack
	})
}

// tellWatchersLocked reports a change to the watchers. It wakes no fetch.
func (p *Partition) tellWatchersLocked() {
	if !p.mu.hasWatchersToTell {
		return
	}
	p.mu.hasWatchersToTell = false
	for w := p.mu.reads.First(); w != nil; w = w.link.Next() {
		if w.watcher != nil {
			w.watcher.Changed()
		}
	}
}

func (p *Partition) storeHighWatermarkLocked(offset int64) {
	p.highWatermark.Store(offset)
	p.tellWatchersLocked()
}

// noteLogStart tells the watchers and the leader if LogStart has moved. A caller that may move it
// defers the call.
func (p *Partition) noteLogStart(before int64) {
	if p.LogStart() == before {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tellWatchersLocked()
	p.mu.following.reportStartLocked()
}
