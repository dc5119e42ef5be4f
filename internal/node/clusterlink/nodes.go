package clusterlink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/clusterlink/source"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// These limit the time that a broker spends on the request of another one. The sender waits for
// transitTimeout longer, which must stay below the 15 s after which a lane reconnects.
const (
	reportTimeout  = time.Second
	offsetsTimeout = 5 * time.Second
	probeTimeout   = 13 * time.Second
	transitTimeout = time.Second
)

// controllerTimeout is longer than the time for which member.Client looks for a controller.
const controllerTimeout = 12 * time.Second

// nodeRequest asks one broker for its part of the work. Nodes exchange it and its response as JSON,
// so the names of the fields must stay.
type nodeRequest struct {
	// Index is that of the sender's image. The receiver waits until its own is as new.
	Index int64

	// One of these fields is set.
	Report     *reportRequest        `json:",omitempty"`
	Round      *linkapi.RoundRequest `json:",omitempty"`
	Store      *storeRequest         `json:",omitempty"`
	OwnOffsets *ownOffsetsRequest    `json:",omitempty"`
	Probe      *meta.ClusterLink     `json:",omitempty"`
}

// nodeResponse has a refusal, or the field that belongs to the request.
type nodeResponse struct {
	Refusal     *meta.Refusal      `json:",omitempty"`
	Report      report             `json:",omitzero"`
	Round       linkapi.Round      `json:",omitzero"`
	MovedGroups []string           `json:",omitempty"`
	OwnOffsets  []group.OwnOffsets `json:",omitempty"`
	Identity    source.Identity    `json:",omitzero"`
}

func (q *nodeRequest) laneAndTimeout() (nodecall.Lane, time.Duration) {
	switch {
	case q.Probe != nil:
		return nodecall.LaneLinkProbes, probeTimeout
	case q.Store != nil, q.OwnOffsets != nil:
		return nodecall.LaneLinkOffsets, offsetsTimeout
	}
	return nodecall.LaneLinkReports, reportTimeout
}

// ServeNode returns the response to the request of another node. It blocks.
func (s *Service) ServeNode(body []byte) ([]byte, error) {
	var q nodeRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("the request of a node for cluster links: %w", err)
	}
	return json.Marshal(s.respondToNode(s.ctx, &q))
}

func (s *Service) respondToNode(ctx context.Context, q *nodeRequest) *nodeResponse {
	_, timeout := q.laneAndTimeout()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for s.o.Image().Index() < q.Index {
		if clock.Sleep(ctx, 2*time.Millisecond) != nil {
			return &nodeResponse{Refusal: temporary("Broker %d lacks the newest metadata.", s.o.NodeID)}
		}
	}
	var r nodeResponse
	var err error
	switch {
	case q.Report != nil:
		r.Report, err = s.report(q.Report)
	case q.Round != nil:
		r.Round, err = s.pollRound(q.Round)
	case q.Store != nil:
		r.MovedGroups, err = s.storeHere(ctx, q.Store)
	case q.OwnOffsets != nil:
		r.OwnOffsets, err = s.ownOffsetsHere(ctx, q.OwnOffsets)
	case q.Probe != nil:
		r.Identity, err = s.probe(ctx, q.Probe)
	default:
		err = refuse(wire.InvalidRequest, "Broker %d does not know this request for cluster links.", s.o.NodeID)
	}
	if err != nil {
		return &nodeResponse{Refusal: asRefusal(err)}
	}
	return &r
}

// ask sends a request to a broker, which may be this one. Any failure becomes a refusal.
func (s *Service) ask(ctx context.Context, node int32, q nodeRequest) *nodeResponse {
	if node == s.o.NodeID {
		return s.respondToNode(ctx, &q)
	}
	q.Index = s.o.Image().Index()
	lane, timeout := q.laneAndTimeout()
	ctx, cancel := context.WithTimeout(ctx, timeout+transitTimeout)
	defer cancel()
	body, _ := json.Marshal(q) // it has only strings and integers
	body, err := s.o.Call.Await(ctx, node, nodecall.ClusterLinkPart(lane), body)
	var r nodeResponse
	if err != nil || json.Unmarshal(body, &r) != nil {
		return &nodeResponse{Refusal: temporary("Broker %d does not respond.", node)}
	}
	return &r
}

// askEach sends the requests to their brokers at the same time.
func (s *Service) askEach(ctx context.Context, requests map[int32]nodeRequest) map[int32]*nodeResponse {
	responses := make(map[int32]*nodeResponse, len(requests))
	var mu sync.Mutex
	var asking sync.WaitGroup
	for node, q := range requests {
		asking.Go(func() {
			response := s.ask(ctx, node, q)
			mu.Lock()
			defer mu.Unlock()
			responses[node] = response
		})
	}
	asking.Wait()
	return responses
}

// askAll sends one request to the brokers that are not fenced, and to the acting one.
func (s *Service) askAll(ctx context.Context, im *meta.Image, q nodeRequest) map[int32]*nodeResponse {
	requests := map[int32]nodeRequest{}
	im.EachBroker(func(b *meta.Broker) bool {
		if !b.Fenced || b.ID == s.actingBroker(im) {
			requests[b.ID] = q
		}
		return true
	})
	return s.askEach(ctx, requests)
}

// awaitController makes a call of Controller and waits for its result.
func awaitController(ctx context.Context, timeout time.Duration, call func(done func(error))) error {
	result := make(chan error, 1)
	call(func(err error) { result <- err })
	select {
	case err := <-result:
		if !errors.Is(err, wire.NotController) {
			return err
		}
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return temporary("The controller of this cluster does not respond.")
}

// changeLink returns when this broker has applied the controller's decision.
func (s *Service) changeLink(ctx context.Context, change *meta.LinkChange, by *events.Client) (map[string]string, error) {
	var reasons map[string]string
	err := awaitController(ctx, controllerTimeout, func(done func(error)) {
		s.o.Controller.ChangeLink(change, by, func(refused map[string]string, err error) {
			reasons = refused
			done(err)
		})
	})
	if err != nil {
		return nil, err
	}
	return reasons, nil
}

func refuse(code wire.Code, format string, args ...any) *meta.Refusal {
	return &meta.Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

// temporary returns the refusal for a failure in this cluster, after which a command may try again.
func temporary(format string, args ...any) *meta.Refusal {
	return refuse(wire.RequestTimedOut, format+" If that lasts, `millrace cluster health` shows the reason.", args...)
}

// asRefusal gives an error its code. Only the errors of the source and of its login have none.
func asRefusal(err error) *meta.Refusal {
	if refusal, ok := errors.AsType[*meta.Refusal](err); ok {
		return refusal
	}
	return &meta.Refusal{Code: wire.InvalidConfig, Message: err.Error()}
}

// messageOf returns the text of an error without its code, or "" for nil.
func messageOf(err error) string {
	if err == nil {
		return ""
	}
	return asRefusal(err).Message
}
