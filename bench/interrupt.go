package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// interruption is the state of a run at the moment when its context ended. The requests that fail
// afterwards say nothing about the broker.
type interruption struct {
	at       time.Duration
	errors   int64
	examples []string
}

// untilInterrupted returns a context that ends after ctx, when r.interruption is set. The caller
// calls release before it reads that field.
func (r *run) untilInterrupted(ctx context.Context) (inner context.Context, release func()) {
	inner, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		i := &interruption{at: r.clock.now(), errors: r.errors.n.Load()}
		r.errors.mu.Lock()
		i.examples = slices.Clone(r.errors.mu.first)
		r.errors.mu.Unlock()
		r.collect.endBefore(r.span.second(i.at) + 1)
		r.interruption = i
		cancel(context.Cause(ctx))
	})
	return inner, func() {
		if stop() {
			cancel(nil)
		}
		<-inner.Done()
	}
}

// reportInterrupted passes the part of the window that was measured to Setup.Interrupted.
func (r *run) reportInterrupted(ctx context.Context, w *watch) {
	i := r.interruption
	if r.setup.Interrupted == nil || i == nil || i.at <= r.span.from || errors.Is(context.Cause(ctx), ErrBrokerEnded) {
		return
	}
	r.span.to = min(r.span.to, i.at)
	res := r.measurements(w)
	res.Interrupted, res.Errors = true, i.errors
	if i.errors == 0 {
		res.Load.Failed = 0
	}
	// Only the records that were read are checked. The others may still have been on their way.
	v := Verdict{Failed: res.Load.Failed, Examples: i.examples}
	for _, group := range r.trackers {
		for _, t := range group {
			v.Add(t.found)
		}
	}
	v.Sent = res.Load.Acked * int64(len(r.trackers))
	v.Consumed = min(r.consumed(), v.Sent)
	v.NotRead = v.Sent - v.Consumed
	res.Verdict = v
	// Readers that do not know the field Interrupted reject the result for this reason.
	res.Invalid = []string{fmt.Sprintf("the run was interrupted after %v of %v", res.Load.Elapsed.Round(time.Millisecond), r.spec.Duration)}
	r.setup.Interrupted(res)
}
