// Package losses finds the records that a broker has lost and cannot get from another replica, and
// gives them up when an operator accepts the loss.
package losses

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/segment"
)

// Options has the parts of a broker that a Finder uses.
type Options struct {
	NodeID int32
	Dirs   engine.Dirs
	Table  *replica.Table
	Image  func() *meta.Image
	Log    *slog.Logger
	// Go runs a func on a goroutine that ends before the logs close. During a shutdown it returns
	// false and does not run the func.
	Go func(func(context.Context)) bool
}

// Finder looks for lost records. Its methods block, and any goroutine may call them.
type Finder struct {
	o Options

	mu     sync.Mutex // held during a search
	nextAt time.Time  // earliest time of the next search
	skip   int        // partitions that the last search has seen before its time ran out
}

// New returns a Finder.
func New(o Options) *Finder { return &Finder{o: o} }

const (
	// searchTime limits a search, because a request waits for it.
	searchTime = time.Second
	// longestWait limits that wait if a single log takes longer, because it has very many segments
	// or its disk is slow.
	longestWait = 3 * searchTime
	// pauseFactor is the pause after a search, as a multiple of its duration. Tools may ask each
	// second, and a broker may have a million segments.
	pauseFactor = 50
	// cheapSearch is the duration of a search after which no pause is needed.
	cheapSearch = 20 * time.Millisecond
)

// Search looks at the names and sizes of the segment files, so that a log that no client has used
// shows its losses, too. It does nothing during another search, or soon after a long one.
func (f *Finder) Search() {
	done := make(chan struct{})
	started := f.o.Go(func(ctx context.Context) {
		defer close(done)
		f.search(ctx)
	})
	if started {
		select {
		case <-done:
		case <-time.After(longestWait):
		}
	}
}

func (f *Finder) search(ctx context.Context) {
	if !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()
	began := time.Now()
	if began.Before(f.nextAt) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	for _, dir := range f.o.Dirs {
		engine.CheckKept(dir)
	}
	var all []*replica.Partition
	f.o.Table.Each(func(p *replica.Partition) bool {
		all = append(all, p)
		return true
	})
	slices.SortFunc(all, compare)
	seen := 0
	for ; seen < len(all) && ctx.Err() == nil; seen++ {
		check(ctx, all[(f.skip+seen)%len(all)])
	}
	f.skip = (f.skip + seen) % max(len(all), 1)
	if took := time.Since(began); took > cheapSearch {
		f.nextAt = time.Now().Add(min(pauseFactor*took, 10*time.Second))
	}
}

func compare(a, b *replica.Partition) int {
	if c := slices.Compare(a.Topic.ID[:], b.Topic.ID[:]); c != 0 {
		return c
	}
	return int(a.Index - b.Index)
}

func check(ctx context.Context, p *replica.Partition) {
	log := p.Log()
	for errors.Is(log.Ready(), engine.ErrWait) {
		if !log.Await(ctx.Done()) || ctx.Err() != nil || p.Removed() {
			return
		}
	}
	engine.CheckFiles(log)
	if list := p.RemoteList(); list.Len() > 0 {
		// An error takes the log or its directory offline.
		_ = p.SkipUploadedBeginning()
		_ = engine.ForgetLossesBelow(log, list.End())
	}
}

// isLastCopy reports whether no other replica in sync can supply the records of a partition.
func (f *Finder) isLastCopy(p *replica.Partition) bool {
	t := f.o.Image().TopicByID(p.Topic.ID)
	if t == nil || t.Partition(p.Index) == nil {
		return false
	}
	m := t.Partition(p.Index)
	return len(m.Replicas) == 1 || (m.Leader == f.o.NodeID && (len(m.ISR) == 1 || p.IsBeyondRepair()))
}

// awaited returns the other replicas that may still repair a damaged log. If some of their brokers are
// down, it returns only those.
func (f *Finder) awaited(p *replica.Partition) []int32 {
	im := f.o.Image()
	t := im.TopicByID(p.Topic.ID)
	if t == nil || t.Partition(p.Index) == nil || !p.Log().Damaged() || p.IsBeyondRepair() {
		return nil
	}
	var down, running []int32
	for _, id := range t.Partition(p.Index).Replicas {
		switch b := im.Broker(id); {
		case id == f.o.NodeID || b == nil:
		case b.Fenced:
			down = append(down, id)
		default:
			running = append(running, id)
		}
	}
	if down != nil || p.Log().Failed() { // a log that cannot be opened asks no other replica
		return down
	}
	return running
}

// describe returns the losses of a partition. ok is false if it has none that can be accepted.
func (f *Finder) describe(p *replica.Partition) (d lossapi.Partition, ok bool) {
	log := p.Log()
	d = lossapi.Partition{Name: lossapi.Name{Topic: p.Topic.Name, Partition: p.Index}, Broker: f.o.NodeID, Lost: []lossapi.Range{}}
	if log.Damaged() && !f.isLastCopy(p) {
		return d, false
	}
	for _, loss := range engine.Losses(log) {
		d.Lost = append(d.Lost, lossapi.Range(loss))
	}
	d.Awaited = f.awaited(p)
	if len(d.Lost) > 0 {
		d.Transactions = lostTransactions(log)
	}
	d.Offline = log.Damaged() && log.Failed()
	return d, d.Offline || len(d.Lost) > 0
}

// Serve returns the response to a request.
func (f *Finder) Serve(request lossapi.Request) (r lossapi.Response) {
	if len(request.Accept) == 0 {
		f.search(context.Background()) // the operator waits for the whole result
		f.o.Table.Each(func(p *replica.Partition) bool {
			if d, ok := f.describe(p); ok {
				r.Partitions = append(r.Partitions, d)
			}
			return len(r.Partitions) < lossapi.MaxPartitions
		})
		r.Partitions = f.addTruncations(r.Partitions)
		if request.ListAccepted {
			f.addAccepted(&r)
		}
	}
	for _, name := range request.Accept {
		r.Partitions = append(r.Partitions, f.accept(name, request.Force))
	}
	return r
}

// fill replaces the records that a log lacks, and that the bucket does not have, by fillers.
func (f *Finder) fill(p *replica.Partition) error {
	if err := p.SkipUploadedDamage(); err != nil {
		return err
	}
	if f.o.Image().Level() >= meta.FillerLevel {
		return engine.FillLosses(p.Log())
	}
	return engine.AcceptLoss(p.Log())
}

func (f *Finder) accept(name lossapi.Name, force bool) lossapi.Partition {
	truncated, err := f.acceptTruncations(name)
	if err != nil {
		return lossapi.Partition{Name: name, Broker: f.o.NodeID, Error: err.Error()}
	}
	p := f.o.Table.Lookup(name.Topic, name.Partition)
	if p == nil && truncated {
		return lossapi.Partition{Name: name, Broker: f.o.NodeID}
	}
	if p == nil {
		return lossapi.Partition{Name: name, Broker: f.o.NodeID, Error: "the broker has no replica of it"}
	}
	d, ok := f.describe(p)
	if !ok {
		if !truncated && p.Log().Damaged() && !f.isLastCopy(p) {
			d.Error = "another replica is in sync, and repairs this one"
		}
		return d
	}
	if len(d.Awaited) > 0 && !force {
		d.Error = "broker " + text.JoinNumbers(d.Awaited) + " may have the records; start it and wait for the repair, or use --force if it is gone for good"
		return d
	}
	if p.BucketMayRepair() && !force {
		d.Error = "the bucket has some of the records; wait for the repair; " +
			"if the bucket has lost them, too, put its objects back or use millrace topic trim, because consumers would not pass them even after --force"
		return d
	}
	err = f.fill(p)
	if _, corrupt := errors.AsType[*segment.CorruptError](err); corrupt {
		d.Error = err.Error() + "; stop the broker and run millrace log repair"
	} else if errors.Is(err, engine.ErrDiskFull) {
		d.Error = "the disk is full; free some space, and run the command again"
	} else if err != nil {
		d.Error = err.Error()
	} else {
		f.o.Log.Warn("an operator has accepted the loss of records", "topic", name.Topic, "partition", name.Partition, "lost", d.Lost)
		replica.HealSoon(p) // a replica that lacks the first records of a range may have later ones
	}
	return d
}
