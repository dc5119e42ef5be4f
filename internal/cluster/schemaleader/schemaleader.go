// Package schemaleader runs the schema registry in a cluster. The leader of the partition _schemas-0
// decides all requests with the package schemas. Other nodes forward them with their principal.
//
// Each request runs on a goroutine of its own, never on an event loop:
//
//	replay the log --> Decide --> no records: confirm the leadership --> respond
//	                          --> records: append, wait for the replicas, replay --> respond
//
// The state changes only by the replay, so a response shows nothing that is not durable. The
// records of a decision are appended only if the log still ends where the decision began. So no id
// is given twice, whatever producers or other leaders have written meanwhile.
//
// A node does no work before its first request. It needs no setting for that: the leader also
// serves other nodes if it has no listener itself.
//
// docs/design/coordinators.md describes the design as a whole.
package schemaleader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/schemas/types"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
)

const (
	// respondWithin is the time for which a request waits for a leader and for the replicas. It is
	// below the time after which a link between nodes is reset.
	respondWithin = 10 * time.Second
	maxPause      = 50 * time.Millisecond // longest pause between two attempts

	// Each class of schemas.Work has its own limit, so long checks delay no look-up.
	lookUpsAtOnce = 4
	checksAtOnce  = 2
	largeAtOnce   = 1
)

// Options has the parts of a node that a Registry uses.
type Options struct {
	NodeID int32
	Image  func() *meta.Image // the newest image that Table has applied
	Table  *replica.Table
	Rules  *acl.Authorizer // nil: each caller may do everything
	Now    func() int64    // ms on a monotonic clock
	Wall   func() int64    // ms since 1970
	Log    *slog.Logger
	// MaxBytes limits the memory of the state. The cache of parsed schemas has an eighth of that.
	MaxBytes int
	OnEvent  func(events.Event) // gets the refusals at MaxBytes; it may be nil

	// Call sends a request to another node.
	Call nodecall.Func
	// CreateTopic creates _schemas. CatchUp waits until this node has the controller's newest image.
	CreateTopic, CatchUp func(done func(error))
	// GroupMembers counts the members of a classic group that this node coordinates.
	GroupMembers func(group string, done func(members int, err error))
}

// A Registry is this node's part of the schema registry. Any goroutine may call its methods.
type Registry struct {
	o      Options
	parser *schemas.Parser
	// These have an element for each request that does a class of work, or that appends.
	working map[schemas.Work]chan struct{}
	writing chan struct{}

	current atomic.Pointer[replay] // nil unless this node has served as the leader
	skipped atomic.Int64

	ctx     context.Context // ends with Stop
	cancel  context.CancelFunc
	mu      sync.Mutex // orders enter and Stop, and guards the writes of current
	running sync.WaitGroup
}

// New returns a registry. It starts no goroutine.
func New(o Options) *Registry {
	r := &Registry{
		o: o, parser: schemas.NewParser(types.Named, o.MaxBytes/8),
		working: map[schemas.Work]chan struct{}{
			schemas.LookUpWork: make(chan struct{}, lookUpsAtOnce),
			schemas.CheckWork:  make(chan struct{}, checksAtOnce),
			schemas.LargeWork:  make(chan struct{}, largeAtOnce),
		},
		writing: make(chan struct{}, 1),
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// enter counts a user of the partition, which calls running.Done. It reports false after Stop.
func (r *Registry) enter() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return false
	}
	r.running.Add(1)
	return true
}

// Stop ends the requests in progress and waits for them.
func (r *Registry) Stop() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.running.Wait()
}

// Preload replays the log in the background if this node leads it, so that the first request need
// not wait for that.
func (r *Registry) Preload() {
	if t := r.o.Image().TopicByName(schemas.Topic); t == nil || checkReadable(t) != nil || t.Partitions[0].Leader != r.o.NodeID || !r.enter() {
		return
	}
	go func() {
		defer r.running.Done()
		if l, err := r.lead(); err == nil {
			_ = l.catchUp(r.ctx, false) // the first request reports an error
		}
	}()
}

// Changed frees the state if this node has lost the leadership. It does not block.
func (r *Registry) Changed() {
	if l := r.current.Load(); l != nil && !l.valid() {
		r.current.CompareAndSwap(l, nil)
	}
}

// Stats has the state of the registry on one node. Only the leader has counts.
type Stats struct {
	Active bool // this node leads, and has replayed the log
	schemas.Counts
	MaxBytes int
	Skipped  int64 // records that replays on this node have skipped
}

// Stats returns the state of the registry.
func (r *Registry) Stats() Stats {
	s := Stats{MaxBytes: r.o.MaxBytes, Skipped: r.skipped.Load()}
	if l := r.current.Load(); l != nil && l.valid() && l.loaded.Load() {
		s.Active, s.Counts = true, l.state.Counts()
	}
	return s
}

// A retry is the reason why an attempt has had no result. The request is repeated.
type retry string

func (r retry) Error() string { return string(r) }

const errMoved retry = "the leader of the topic _schemas is changing"

// uncertain is the error of a request that may have had its effect. A delete is not repeated, because
// its second response would differ. A repeated change of a setting could undo a later one.
func uncertain(q *schemas.Request, reason error) error {
	switch q.Op {
	case schemas.DeleteSubject, schemas.DeleteVersion, schemas.DeleteConfig, schemas.DeleteMode:
		return schemas.Errorf(schemas.ForwardFailed, "The delete may have happened or not, because %v. Check that, and repeat it if necessary.", reason)
	case schemas.SetConfig, schemas.SetMode:
		return schemas.Errorf(schemas.ForwardFailed, "The change may have happened or not, because %v. Check that, and repeat it if necessary.", reason)
	}
	return retry(reason.Error())
}

// Do returns the response to a request. It waits for a leader, at most for respondWithin.
func (r *Registry) Do(ctx context.Context, who acl.Caller, q *schemas.Request) schemas.Response {
	if response, ok := r.getLoaded(q); ok {
		return response
	}
	if !r.enter() {
		return r.responseFor(context.Canceled)
	}
	defer r.running.Done()
	ctx, cancel := context.WithTimeout(ctx, respondWithin)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	for pause := time.Millisecond; ; pause = min(2*pause, maxPause) {
		response, err := r.attempt(ctx, who, q)
		var again retry
		switch {
		case err == nil:
			return response
		case !errors.As(err, &again):
			return r.responseFor(err)
		case clock.Sleep(ctx, pause) == nil:
		case errors.Is(ctx.Err(), context.Canceled):
			return r.responseFor(ctx.Err())
		default:
			return schemas.Errorf(schemas.NoLeader, "The registry is not available: %s. `millrace cluster health` shows the state of the cluster.",
				again).Response()
		}
	}
}

// responseFor returns the response for an error that is not a retry.
func (r *Registry) responseFor(err error) schemas.Response {
	var refusal *schemas.Error
	switch {
	case errors.As(err, &refusal):
	case errors.Is(err, context.DeadlineExceeded):
		refusal = schemas.Errorf(schemas.TimedOut, "The request has taken more than %v. A change may still take effect.", respondWithin)
	case errors.Is(err, context.Canceled):
		refusal = schemas.Errorf(schemas.NoLeader, "This node is shutting down. Repeat the request at another node.")
	case errors.Is(err, engine.ErrDiskFull):
		refusal = schemas.Errorf(schemas.StoreFailed, "The disk of node %d is full, so the registry cannot store a change. Free space there.", r.o.NodeID)
	default:
		refusal = schemas.Errorf(schemas.StoreFailed, "The topic _schemas cannot be used: %v", err)
	}
	return refusal.Response()
}

// attempt passes a request to the leader in the newest image.
func (r *Registry) attempt(ctx context.Context, who acl.Caller, q *schemas.Request) (schemas.Response, error) {
	im := r.o.Image()
	if im.Level() < meta.SchemaLevel && im.BrokerCount() > 1 {
		return schemas.Response{}, schemas.Errorf(schemas.NoLeader,
			"The registry starts when all nodes of the cluster run this release. Upgrade the other nodes, or unregister those that are gone.")
	}
	t := im.TopicByName(schemas.Topic)
	if t == nil {
		return r.decideWithoutTopic(ctx, who, q)
	}
	if err := checkReadable(t); err != nil {
		return schemas.Response{}, err
	}
	switch leader := t.Partitions[0].Leader; leader {
	case meta.NoLeader:
		return schemas.Response{}, retry("the topic _schemas has no leader")
	case r.o.NodeID:
		return r.decideAsLeader(ctx, who, q)
	default:
		return r.forward(ctx, leader, who, q)
	}
}

// take waits for a place in a channel. The caller removes its element later.
func take(ctx context.Context, places chan struct{}) error {
	select {
	case places <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// await calls a func that reports its result later, and waits for that.
func await(ctx context.Context, start func(done func(error))) error {
	result := make(chan error, 1)
	start(func(err error) { result <- err })
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func retryf(format string, args ...any) error { return retry(fmt.Sprintf(format, args...)) }
