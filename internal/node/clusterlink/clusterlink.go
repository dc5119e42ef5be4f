// Package clusterlink runs the cluster links of a broker, and serves the requests of package
// linkapi.
//
// Each broker has a copier for each link, which fetches the records of the partitions that it
// leads. One broker, meta.Image.ActingBroker, also makes the rounds that copy topics, settings,
// ACLs and group offsets (rounds.go). The rounds keep their state in memory only, so another broker
// can take them over at any time.
//
// docs/design/storage.md describes the design as a whole.
package clusterlink

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/clusterlink/copier"
	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/internal/node/clusterlink/source"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that a Service uses.
type Options struct {
	NodeID     int32
	Config     *config.Config
	Table      *replica.Table
	Image      func() *meta.Image // the newest image that Table has applied
	Leader     func() int32       // leader of the metadata quorum
	Rules      func() *meta.Rules
	Authorizer bool // this cluster enforces ACLs
	Controller Controller
	Groups     Coordinator
	MoveStart  func(p *replica.Partition, leaderEpoch int32, start int64) error // see copier.Options
	Call       nodecall.Func
	Now        func() int64 // monotonic clock, in ms
	Log        *slog.Logger
}

// Controller has the methods of member.Client that links need.
type Controller interface {
	ChangeLink(change *meta.LinkChange, by *events.Client, done func(reasons map[string]string, err error))
	CreateOffsetsTopic(done func(error))
	CatchUp(done func(error))
}

// Coordinator has the methods of coord.Groups that links need.
type Coordinator interface {
	StoreLinked(ctx context.Context, im *meta.Image, groups []group.LinkedOffsets) []group.LinkedResult
	NoteReturned(ctx context.Context, im *meta.Image, groups []group.LinkedOffsets) []group.LinkedResult
	OwnOffsets(ctx context.Context, partitions []int32, topics []string) ([]group.OwnOffsets, error)
}

// recordCopier is a *copier.Copier, except in tests.
type recordCopier interface {
	Apply(im *meta.Image)
	Report() map[wire.UUID][]linkapi.Partition
	Close()
}

// sourceReader is a *source.Client, except in tests.
type sourceReader interface {
	Groups(ctx context.Context, requireStable bool, wanted func(topic string) bool) (map[string][]source.Offset, error)
	Read(ctx context.Context, im *meta.Image, link *meta.ClusterLink) (*diff.Source, error)
	Ends(ctx context.Context, s *diff.Source, topics []string) map[string][]source.End
	AboveCuts(ctx context.Context, s *diff.Source, promoted []*meta.Topic) map[string]string
	Close()
}

// Service runs the links on one broker. It has no goroutine while the cluster has no link. Any
// goroutine may call its methods.
type Service struct {
	o           Options
	startCopier func(link string) recordCopier
	openSource  func(link *meta.ClusterLink) sourceReader
	serving     chan struct{} // has a value for each client request in progress
	snapshots   atomic.Int64  // the last stamp.Sequence

	ctx     context.Context // ends with BeginStop
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // comes before rounds.mu
	started bool
	links   map[string]*link
}

// link is the work of this broker for one link.
type link struct {
	name          string
	sourceCluster string
	ctx           context.Context // ends when the link is deleted
	cancel        context.CancelFunc
	copier        recordCopier

	// Service.mu guards these two fields.
	image  *meta.Image // the image that the copier has
	rounds *rounds     // nil unless this broker is the acting one

	storeMu sync.Mutex // held while the coordinators of this broker store the link's offsets
	stored  stamp      // the newest snapshot whose offsets have come to this broker
}

// New returns a service that ignores the links until Start.
func New(o Options) *Service {
	s := &Service{o: o, links: map[string]*link{}, serving: make(chan struct{}, requestsAtOnce)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.openSource = func(link *meta.ClusterLink) sourceReader { return source.New(s.loginDir(), link) }
	report := func(c *meta.LinkChange, done func(map[string]string, error)) { o.Controller.ChangeLink(c, nil, done) }
	s.startCopier = func(link string) recordCopier {
		return copier.Start(copier.Options{Link: link, NodeID: o.NodeID, Dir: s.loginDir(), Table: o.Table, Now: o.Now, Log: o.Log,
			Change: report, MoveStart: o.MoveStart})
	}
	return s
}

func (s *Service) loginDir() string { return s.o.Config.String(source.DirSetting) }

// Start starts the links of the present image.
func (s *Service) Start() {
	s.mu.Lock()
	s.started = true
	s.mu.Unlock()
	s.Changed()
}

// Changed starts, updates and stops the links after a new image. It does not block.
func (s *Service) Changed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applyLocked()
}

// applyLocked brings the links up to date with the image and with the leader of the quorum.
func (s *Service) applyLocked() {
	if !s.started || s.ctx.Err() != nil {
		return
	}
	im := s.o.Image()
	for name, l := range s.links {
		if definition := im.ClusterLink(name); definition == nil || definition.SourceCluster != l.sourceCluster {
			l.cancel()
			delete(s.links, name)
		}
	}
	im.EachClusterLink(func(definition *meta.ClusterLink) bool {
		l := s.links[definition.Name]
		if l == nil {
			l = s.startLinkLocked(definition)
		}
		if l.image != im {
			l.image = im
			l.copier.Apply(im)
		}
		s.applyRoleLocked(l, definition, s.actingBroker(im) == s.o.NodeID)
		return true
	})
}

func (s *Service) startLinkLocked(definition *meta.ClusterLink) *link {
	l := &link{name: definition.Name, sourceCluster: definition.SourceCluster, copier: s.startCopier(definition.Name)}
	l.ctx, l.cancel = context.WithCancel(s.ctx)
	s.links[l.name] = l
	s.running.Go(func() {
		defer l.copier.Close()
		for clock.Sleep(l.ctx, time.Second) == nil {
			s.Changed() // the quorum can lose or change its leader without a new image
		}
	})
	return l
}

// applyRoleLocked starts or stops the rounds of a link. They also start again for a new address, so
// that they do not wait for a request to the old one.
func (s *Service) applyRoleLocked(l *link, definition *meta.ClusterLink, acting bool) {
	if l.rounds != nil && (!acting || l.rounds.definition.Load().From != definition.From) {
		l.rounds.cancel()
		l.rounds = nil
	}
	switch {
	case l.rounds != nil:
		l.rounds.define(definition)
	case acting:
		l.rounds = s.startRounds(l.ctx, definition)
	}
}

func (s *Service) actingBroker(im *meta.Image) int32 { return im.ActingBroker(s.o.Leader()) }

// lookUp returns a link, and its rounds if this broker makes them. Both may be nil.
func (s *Service) lookUp(name string) (*link, *rounds) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applyLocked()
	if l := s.links[name]; l != nil {
		return l, l.rounds
	}
	return nil, nil
}

// Go runs f on a goroutine that Stop waits for. It returns false after BeginStop.
func (s *Service) Go(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

// BeginStop makes the links and the requests in progress end, without waiting for them.
func (s *Service) BeginStop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel()
}

// Stop ends all goroutines of the service.
func (s *Service) Stop() {
	s.BeginStop()
	s.running.Wait()
}
