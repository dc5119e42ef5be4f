package clusterlink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/internal/node/clusterlink/source"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

const (
	// requestsAtOnce limits the client requests that a broker works on at the same time.
	requestsAtOnce = 8
	catchUpTimeout = 2 * time.Second
	levelTimeout   = 3 * time.Second
	planTimeout    = 40 * time.Second
)

// ServeClient returns the response to a linkapi.Request. allowed reports whether the client has a
// right on the cluster. The call blocks, and its error means that the request is malformed.
func (s *Service) ServeClient(body []byte, by *events.Client, allowed func(meta.ACLOperation) bool) ([]byte, error) {
	if !allowed(meta.OpDescribe) && !allowed(meta.OpAlter) {
		return encodeRefusal(errDenied), nil
	}
	s.serving <- struct{}{}
	defer func() { <-s.serving }()
	q, err := linkapi.DecodeRequest(body)
	if err != nil {
		return nil, err
	}
	if !allowed(q.Operation()) {
		return encodeRefusal(errDenied), nil
	}
	response, err := s.respondToClient(s.ctx, &q, by)
	if err != nil && s.ctx.Err() != nil {
		err = temporary("Broker %d is shutting down.", s.o.NodeID)
	}
	if err != nil {
		return encodeRefusal(asRefusal(err)), nil
	}
	return response.Append(nil), nil
}

var errDenied = &meta.Refusal{Code: wire.ClusterAuthorizationFailed,
	Message: "The status of links needs the right Describe on the cluster, and all other requests for links need Alter. `millrace acl` grants them."}

func encodeRefusal(r *meta.Refusal) []byte {
	return (&linkapi.Response{Code: r.Code, Message: r.Message}).Append(nil)
}

func (s *Service) respondToClient(ctx context.Context, q *linkapi.Request, by *events.Client) (r linkapi.Response, err error) {
	// The client may have made its last change through another broker.
	outdated := awaitController(ctx, catchUpTimeout, s.o.Controller.CatchUp)
	if q.Status == nil {
		s.awaitLevel(ctx)
	}
	im := s.o.Image()
	switch {
	case q.Status != nil:
		r.Links, err = s.status(ctx, im, q.Status, outdated)
	case outdated != nil:
		err = outdated
	case im.CheckLinkLevel() != nil: // a controller of an earlier release would ignore a change
		err = im.CheckLinkLevel()
	case q.Plan != nil:
		r.Plan, err = s.plan(ctx, im, q.Plan)
	case q.Round != nil:
		r.Round, err = s.forwardRound(ctx, im, q.Round)
	case q.OwnOffsets != nil:
		r.OwnOffsets, err = s.ownOffsets(ctx, im, q.OwnOffsets.Topics)
	case q.Returned != nil:
		_, err = s.store(ctx, storeRequest{Groups: []group.LinkedOffsets{*q.Returned}, Returned: true})
	case q.Change.Findings != nil:
		err = refuse(wire.InvalidRequest, "Only the brokers of this cluster may report what they have found at the source of a link.")
	default:
		_, err = s.changeLink(ctx, q.Change, by)
	}
	return r, err
}

// awaitLevel waits briefly for the level of links. A new or upgraded cluster reaches it only some
// heartbeats after its last node has begun to serve.
func (s *Service) awaitLevel(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	for s.o.Image().CheckLinkLevel() != nil {
		if clock.Sleep(ctx, minPoll) != nil {
			return
		}
	}
}

func unknownLink(name string) *meta.Refusal {
	return refuse(wire.ResourceNotFound, "The link %.80q does not exist. `millrace link status` lists the links.", name)
}

// forwardRound passes a request on to the broker that makes the rounds. A change of that broker
// only delays the round, so it is no refusal.
func (s *Service) forwardRound(ctx context.Context, im *meta.Image, q *linkapi.RoundRequest) (*linkapi.Round, error) {
	if im.ClusterLink(q.Link) == nil {
		return nil, unknownLink(q.Link)
	}
	acting := s.actingBroker(im)
	if acting == meta.NoLeader {
		return &linkapi.Round{Error: noActingBroker().Message}, nil
	}
	response := s.ask(ctx, acting, nodeRequest{Round: q})
	if response.Refusal != nil {
		return &linkapi.Round{Error: response.Refusal.Message}, nil
	}
	return &response.Round, nil
}

func (s *Service) pollRound(q *linkapi.RoundRequest) (linkapi.Round, error) {
	_, r := s.lookUp(q.Link)
	if r == nil {
		return linkapi.Round{}, noActingBroker()
	}
	return r.poll(*q)
}

func noActingBroker() *meta.Refusal {
	return temporary("No broker is copying the topics' settings and the group offsets at the moment.")
}

// plan says what a link would copy. Each broker has its own login file and its own network path, so
// each one must reach the same source.
func (s *Service) plan(ctx context.Context, im *meta.Image, definition *meta.ClusterLink) (*linkapi.Plan, error) {
	if err := definition.Check(im, s.o.Rules()); err != nil {
		return nil, err
	}
	client := source.New(s.loginDir(), definition)
	defer client.Close()
	planCtx, cancel := context.WithTimeout(ctx, planTimeout)
	defer cancel()
	plan, err := client.Plan(planCtx, im, definition, s.local())
	if err != nil {
		return nil, err
	}
	probes := map[int32]nodeRequest{}
	s.o.Image().EachBroker(func(b *meta.Broker) bool {
		switch {
		case b.ID == s.o.NodeID:
		case b.Fenced:
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("Broker %d is down, so its access to the source was not tested.", b.ID))
		default:
			probes[b.ID] = nodeRequest{Probe: definition}
		}
		return true
	})
	responses := s.askEach(ctx, probes)
	for _, node := range slices.Sorted(maps.Keys(responses)) {
		switch r := responses[node]; {
		case r.Refusal != nil:
			return nil, refuse(r.Refusal.Code, "Broker %d can read the source, but the test on broker %d has failed: %s", s.o.NodeID, node, r.Refusal.Message)
		case r.Identity.Cluster != plan.SourceCluster:
			return nil, refuse(wire.InconsistentClusterID, "At %q broker %d finds the cluster %q, and broker %d the cluster %q. "+
				"Use addresses that mean the same on all brokers.", definition.From, s.o.NodeID, plan.SourceCluster, node, r.Identity.Cluster)
		case r.Identity.Login != plan.Login:
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("Broker %d has another login (%s), whose rights were not tested.", node, r.Identity.Login))
		}
	}
	return plan, nil
}

// probe logs in at the source.
func (s *Service) probe(ctx context.Context, definition *meta.ClusterLink) (source.Identity, error) {
	if err := definition.Check(s.o.Image(), s.o.Rules()); err != nil { // the name selects a file
		return source.Identity{}, err
	}
	client := source.New(s.loginDir(), definition)
	defer client.Close()
	return client.Probe(ctx)
}

func (s *Service) local() diff.Local {
	return diff.Local{Rules: s.o.Rules(), Authorizer: s.o.Authorizer, AllowsEveryone: s.o.Config.Authorizer().AllowEveryone}
}
