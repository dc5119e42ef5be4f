package replica

import "github.com/millrace/millrace/engine"

// BeginVerification prepares the first batch of a transaction on this partition. If needed is true,
// the caller asks the transaction coordinator whether the partition belongs to the transaction.
// Then it passes the guard to Append. See engine.Log.BeginVerification.
//
// Errors: those of Append.
func (p *Partition) BeginVerification(producerID int64, epoch int16, sequence int32, epochBump bool, now int64) (g engine.Guard, needed bool, err error) {
	p.mu.Lock()
	flush, err := p.writableLocked(p.Topic.Config(), producerWrites, false)
	if err == nil {
		g, needed, err = p.Log().BeginVerification(producerID, epoch, sequence, epochBump, p.LeaderEpoch(), now)
	}
	if err != nil {
		return 0, false, p.refuseAppend(err, flush)
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	return g, needed, nil
}

// AppendMarkers ends transactions on this partition. It appends at most engine.MaxMarkers markers
// with one write. errs has an element for each of them: the reason why it was refused, or nil. If
// pending is set, w waits until the markers are on all replicas in sync. w may be nil.
//
// Errors: those of Append with acks=all. Then no marker was appended.
func (p *Partition) AppendMarkers(ms []engine.Marker, now int64, errs []error, w *AckWaiter) (pending bool, err error) {
	p.mu.Lock()
	c := p.Topic.Config()
	flush, err := p.writableLocked(c, coordinatorWrites, true)
	var a engine.Appended
	var bytes int
	if err == nil && p.sealed.Load() {
		err = ErrWait
	}
	if err == nil {
		a, bytes, err = p.Log().AppendMarkers(ms, p.LeaderEpoch(), now, errs)
	}
	if err != nil {
		return false, p.refuseAppend(err, flush)
	}
	if bytes == 0 { // all were refused
		p.mu.Unlock()
		p.flushUnlocked(flush)
		return false, nil
	}
	return p.completeAppend(c, a, bytes, &AppendOptions{All: w != nil, Now: now}, w, flush), nil
}

// CheckMarkers sets errs as AppendMarkers would at this moment, and appends nothing.
func (p *Partition) CheckMarkers(ms []engine.Marker, errs []error) error {
	return p.check(func() error { return p.Log().CheckMarkers(ms, errs) })
}

// CheckTransactional returns the error with which Append would refuse the offsets of a transaction
// at this moment, and appends nothing.
func (p *Partition) CheckTransactional(producerID int64, epoch int16, o AppendOptions) error {
	return p.check(func() error {
		return p.Log().CheckTransactional(producerID, epoch, engine.Checks{Verify: true, Guard: o.Guard, Coordinator: true}, p.LeaderEpoch())
	})
}

func (p *Partition) check(log func() error) error {
	p.mu.Lock()
	flush, err := p.writableLocked(p.Topic.Config(), coordinatorWrites, true)
	if err == nil {
		err = log()
	}
	if err != nil {
		return p.refuseAppend(err, flush)
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	return nil
}
