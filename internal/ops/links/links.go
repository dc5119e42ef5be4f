// Package links carries out the commands for cluster links. Nodes only read the source of a link,
// so every change there is made here, with the operator's login.
//
// An operation first makes a plan, which changes nothing, and then runs it. It keeps no state of
// its own: the metadata of this cluster says that a topic may be fenced before the fence is set,
// and until it has been lifted. An operation can therefore be killed at any step and repeated.
package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Session sends the requests of one command. It stays with one broker while that broker responds,
// so it sees its own changes.
type Session struct {
	Link string // empty for the status of all links
	// Progress receives the current step of an operation, and what that step still waits for.
	Progress func(step, detail string)
	// DialSource connects to the source, given the link's bootstrap servers.
	DialSource func(ctx context.Context, from []string) (*client.Cluster, error)

	cl        *client.Cluster
	observer  *client.Observer
	supported bool    // a broker has answered a request for links
	source    *source // nil until an operation needs it
}

// Open returns a session, which the caller closes.
func Open(cl *client.Cluster, link string) *Session {
	return &Session{Link: link, Progress: func(string, string) {}, cl: cl, observer: cl.Observer()}
}

// Close closes the connections that the session has opened.
func (s *Session) Close() {
	s.observer.Close()
	if s.source != nil {
		s.source.Close()
	}
}

var errUnsupported = problem.New(problem.Failed, "unsupported",
	"a broker does not know the request for cluster links, so it runs Kafka or an earlier release of Millrace",
	"upgrade all nodes to Millrace 0.6.0 or later; -b must name the cluster that gets the copies, not the source")

// ask sends a request, and repeats it across restarts and elections.
func (s *Session) ask(ctx context.Context, request linkapi.Request) (*linkapi.Response, error) {
	const closesOfOldBroker = 3 // a broker that stops closes a connection, too
	closes := 0
	return retry.Get(ctx, s.cl, func(ctx context.Context) (*linkapi.Response, error) {
		var response *linkapi.Response
		var refusal *meta.Refusal
		err := s.observer.Exchange(ctx, func(conn io.ReadWriter) (err error) {
			if response, err = linkapi.Ask(conn, request); errors.As(err, &refusal) {
				return nil // the connection stays usable
			}
			return err
		})
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
			closes++
		}
		s.supported = s.supported || err == nil
		switch {
		case !s.supported && (closes == closesOfOldBroker || errors.Is(err, client.ErrNoReports)):
			return nil, errUnsupported
		case errors.Is(err, client.ErrNoReports):
			return nil, errors.New("the metadata lists no running broker")
		case refusal != nil:
			return nil, explainRefusal(refusal, request)
		}
		return response, err
	})
}

// explainRefusal returns an error with a code, which ends all repetitions, unless the cause is
// temporary. A plan is never repeated, because its time-out is usually that of the source.
func explainRefusal(r *meta.Refusal, request linkapi.Request) error {
	err := client.CodeError(int16(r.Code), &r.Message)
	if kerr.IsRetriable(err) && r.Code != wire.UnknownTopicID && request.Plan == nil {
		return err
	}
	e := problem.Explain(err)
	e.Message = cmp.Or(r.Message, e.Message)
	if r.Code != wire.ClusterAuthorizationFailed {
		e.Remedy = "" // the broker's message has it
	}
	return e
}

// CopyOf returns the state of a topic that belongs to a link. It returns nil for other topics, and
// if the brokers do not tell at once.
func CopyOf(ctx context.Context, cl *client.Cluster, topic kadm.TopicDetail) *meta.TopicCopy {
	if topic.Partitions[0].LeaderEpoch < meta.RestoreEpochs { // every copy begins above this epoch
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, client.ElectionTime)
	defer cancel()
	s := Open(cl, "")
	defer s.Close()
	all, _ := s.Status(ctx) // after an error the list is empty
	for _, link := range all {
		if t, ok := byID(link.Topics)[wire.UUID(topic.ID)]; ok {
			return &t.Copy
		}
	}
	return nil
}

// Status returns the state of the session's link, or of all links, with the partitions of the named
// topics.
func (s *Session) Status(ctx context.Context, partitionsOf ...string) ([]linkapi.Link, error) {
	response, err := s.ask(ctx, linkapi.Request{Status: &linkapi.StatusRequest{Link: s.Link, Partitions: partitionsOf}})
	if err != nil {
		return nil, err
	}
	if s.Link != "" && len(response.Links) == 0 {
		return nil, problem.New(problem.Failed, "resource_not_found", fmt.Sprintf("the link %q does not exist", s.Link), "millrace link status lists the links")
	}
	return response.Links, nil
}

// Read is like Status for a session that names a link.
func (s *Session) Read(ctx context.Context, partitionsOf ...string) (*linkapi.Link, error) {
	all, err := s.Status(ctx, partitionsOf...)
	if err != nil {
		return nil, err
	}
	return &all[0], nil
}

// refresh returns the current state of topics, in the same order and with their partitions.
func (s *Session) refresh(ctx context.Context, topics []linkapi.Topic) ([]linkapi.Topic, error) {
	link, err := s.Read(ctx, namesOf(topics)...)
	if err != nil {
		return nil, err
	}
	current := byID(link.Topics)
	fresh := make([]linkapi.Topic, len(topics))
	for i, t := range topics {
		fresh[i] = current[t.ID]
		if fresh[i].ID != t.ID {
			return nil, refuse("", "the topic %s was deleted meanwhile", t.Name)
		}
		if len(fresh[i].Partitions) != fresh[i].PartitionCount {
			return nil, fmt.Errorf("the broker has not listed all partitions of %s", t.Name)
		}
	}
	return fresh, nil
}

// Preview makes the brokers log in at the source, and returns what a definition would copy.
func (s *Session) Preview(ctx context.Context, definition *meta.ClusterLink) (*linkapi.Plan, error) {
	response, err := s.ask(ctx, linkapi.Request{Plan: definition})
	if err != nil {
		return nil, err
	}
	if response.Plan == nil {
		return nil, errors.New("the response of the broker has no plan")
	}
	return response.Plan, nil
}

// Change asks the controller for a change of the session's link.
func (s *Session) Change(ctx context.Context, change meta.LinkChange) error {
	change.Link = s.Link
	_, err := s.ask(ctx, linkapi.Request{Change: &change})
	return err
}

// step makes one decision for the topics. It takes the fence and the cuts from their field Copy. An
// interrupt does not end it, because the caller must know the outcome in order to clean up.
func (s *Session) step(ctx context.Context, kind meta.StepKind, attempt int64, topics []linkapi.Topic) error {
	if len(topics) == 0 {
		return nil
	}
	step := &meta.LinkStep{Kind: kind, Attempt: attempt}
	for _, t := range topics {
		step.Topics = append(step.Topics, meta.StepTopic{ID: t.ID, Fence: t.Copy.Fenced, Saved: t.Copy.Saved, Cuts: t.Copy.Cuts})
	}
	return s.Change(context.WithoutCancel(ctx), meta.LinkChange{Step: step})
}

// stepByAttempt makes a step in the name of the promotion that each topic was last seen in.
func (s *Session) stepByAttempt(ctx context.Context, kind meta.StepKind, topics []linkapi.Topic) error {
	attempts := map[int64][]linkapi.Topic{}
	for _, t := range topics {
		attempts[t.Copy.Attempt] = append(attempts[t.Copy.Attempt], t)
	}
	for attempt, topics := range attempts {
		if err := s.step(ctx, kind, attempt, topics); err != nil {
			return err
		}
	}
	return nil
}

func byID(topics []linkapi.Topic) map[wire.UUID]linkapi.Topic {
	index := make(map[wire.UUID]linkapi.Topic, len(topics))
	for _, t := range topics {
		index[t.ID] = t
	}
	return index
}

// refuse returns an error that no repetition will end.
func refuse(remedy, format string, args ...any) error {
	return problem.New(problem.Failed, "refused", fmt.Sprintf(format, args...), remedy)
}
