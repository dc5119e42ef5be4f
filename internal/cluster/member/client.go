package member

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Client sends requests to the controller, which may be this node or another one. Its exported
// methods may be called on any goroutine.
type Client struct {
	*local
	links      *Links
	images     *images
	controller *Controller // controller of this node

	stopped atomic.Bool // requests are not repeated any more

	suspicions suspicions

	sender    *forward.Sender
	releasing atomic.Bool // a release is on its way
}

// AskFor is the time for which a request is repeated while there is no controller. An election
// takes a fraction of it.
const AskFor = 10 * time.Second

// askAgain is the pause between two attempts.
const askAgain = 20 * time.Millisecond

// Stop makes this node give up requests for which it finds no controller. Otherwise it repeats
// them.
func (c *Client) Stop() { c.stopped.Store(true) }

// Repeats reports whether a request for which no controller was found is sent again. That ends at
// over, unless over is zero, and with Stop. A node that runs alone has no other controller to wait
// for.
func (c *Client) Repeats(over time.Time) bool {
	return !c.alone && !c.stopped.Load() && (over.IsZero() || time.Now().Before(over))
}

// askController sends a request to the controller, which may be this node. done is called when this
// node has the image that contains the decision. While there is no controller the request is
// repeated, at most for AskFor. It must not be called on an event loop.
func (c *Client) askController(a *controllerRequest, done func(*controllerResponse)) {
	var r forward.Request
	if a.mayUndoOthers() {
		r = c.sender.Begin(c.image())
	}
	c.askControllerUntil(a, &r, time.Now().Add(AskFor), done)
}

func (c *Client) askControllerUntil(a *controllerRequest, r *forward.Request, over time.Time, done func(*controllerResponse)) {
	attempt := *a
	attempt.Request = r.ID()
	c.askControllerOnce(&attempt, func(b *controllerResponse) {
		if b.Code == wire.NotController {
			r.Unanswered()
			if c.Repeats(over) {
				time.AfterFunc(askAgain, func() { c.askControllerUntil(a, r, over, done) })
				return
			}
		}
		r.End()
		c.images.when(func(im *meta.Image) bool { return im.Index() >= b.Index }, func() { done(b) })
	})
}

// askControllerOnce sends a request to the current leader. NOT_CONTROLLER may mean that the result
// is unknown, because the connection broke.
func (c *Client) askControllerOnce(a *controllerRequest, done func(*controllerResponse)) {
	leader := c.quorum.Leader()
	if leader == c.id {
		c.controller.decideRequest(a, done)
		return
	}
	l := c.links.to(leader)
	if l == nil {
		done(&controllerResponse{Code: wire.NotController, Message: "no node leads the metadata quorum"})
		return
	}
	askOver(l.ask, a.encode(), done)
}

// CreateTopics asks the controller to create missing topics that a client needs, with the default
// settings. codes has the errors of those that could not be created. done runs when this node has
// the others.
func (c *Client) CreateTopics(names []string, by *events.Client, done func(codes map[string]wire.Code)) {
	c.askController(&controllerRequest{Create: names, details: details{Client: by}}, func(b *controllerResponse) {
		if err := b.err(); err != nil {
			c.o.Log.Warn("missing topics could not be created", "topics", len(names), "err", err)
		}
		done(b.Codes)
	})
}

// CreateStreamsTopics asks the controller to create internal topics of a streams group. refused has
// the reasons for those that were not created. done runs when this node has the others.
func (c *Client) CreateStreamsTopics(topics []meta.NewTopic, by *events.Client, done func(refused map[string]string)) {
	c.askController(&controllerRequest{Streams: topics, details: details{Client: by}}, func(b *controllerResponse) {
		refused := b.Reasons
		if b.Code != wire.None {
			refused = map[string]string{}
			for i := range topics {
				refused[topics[i].Name] = cmp.Or(b.Message, b.Code.Message())
			}
		}
		done(refused)
	})
}

// CreateOffsetsTopic asks the controller to create __consumer_offsets. done runs when this node has
// the topic.
func (c *Client) CreateOffsetsTopic(done func(err error)) {
	c.createInternal(&controllerRequest{Offsets: true}, meta.OffsetsTopic, done)
}

// CreateTransactionsTopic asks the controller to create __transaction_state. done runs when this
// node has the topic.
func (c *Client) CreateTransactionsTopic(done func(err error)) {
	c.createInternal(&controllerRequest{Transactions: true}, meta.TransactionsTopic, done)
}

// CreateShareStateTopic asks the controller to create __share_group_state. done runs when this node
// has the topic.
func (c *Client) CreateShareStateTopic(done func(err error)) {
	c.createInternal(&controllerRequest{ShareStates: true}, meta.ShareStateTopic, done)
}

// CreateDeadLetterTopic asks the controller to create a topic that accepts the dead letters of share
// groups. done runs when this node has the topic.
func (c *Client) CreateDeadLetterTopic(name string, done func(err error)) {
	c.askController(&controllerRequest{DeadLetters: name}, func(b *controllerResponse) { done(b.err()) })
}

// CreateSchemasTopic asks the controller to create the topic of the schema registry. done runs when
// this node has the topic.
func (c *Client) CreateSchemasTopic(name string, done func(err error)) {
	c.askController(&controllerRequest{Schemas: name}, func(b *controllerResponse) { done(b.err()) })
}

// CatchUp calls done when this node has applied all decisions in the log of the controller.
func (c *Client) CatchUp(done func(err error)) {
	c.askController(&controllerRequest{}, func(b *controllerResponse) { done(b.err()) })
}

func (c *Client) createInternal(a *controllerRequest, topic string, done func(err error)) {
	c.askController(a, func(b *controllerResponse) {
		if err := b.err(); err != nil {
			c.o.Log.Error("an internal topic cannot be created", "topic", topic, "err", err)
		}
		done(b.err())
	})
}

// GrantProducerIDs asks the controller for a block of meta.ProducerIDBlock producer IDs for this
// broker. first is the first ID.
func (c *Client) GrantProducerIDs(done func(first int64, err error)) {
	g := &grant{Broker: c.id, Epoch: -1}
	if b := c.image().Broker(c.id); b != nil {
		g.Epoch = b.Epoch
	}
	c.askController(&controllerRequest{Grant: g}, func(b *controllerResponse) { done(b.First, b.err()) })
}

// CreateFirstUsers creates the first SCRAM users of the cluster. It waits until all nodes can read
// their records. A cluster that has ever had such a user stays as it is. It returns at once.
func (c *Client) CreateFirstUsers(users []meta.ScramUpsertion, done func(error)) {
	c.images.when(func(im *meta.Image) bool { return im.Level() >= 2 }, func() {
		c.askController(&controllerRequest{FirstUsers: users}, func(b *controllerResponse) { done(b.err()) })
	})
}

// ChangeRemote asks the controller for a change that concerns the bucket. done is called when this
// node has the decision.
func (c *Client) ChangeRemote(change *meta.RemoteChange, done func(error)) {
	c.askController(&controllerRequest{Remote: change}, func(b *controllerResponse) { done(b.err()) })
}

// ChangeLink asks the controller for a change of a cluster link. done is called with the results of
// meta.ChangeLink when this node has the decision. by is nil for the findings of the link itself.
func (c *Client) ChangeLink(change *meta.LinkChange, by *events.Client, done func(reasons map[string]string, err error)) {
	c.askController(&controllerRequest{Link: change, details: details{Client: by}}, func(b *controllerResponse) { done(b.Reasons, b.err()) })
}

// ReportDirectories tells the controller in which directories replicas of this broker are. done is
// called when this node has the decision, or when no controller was found in time.
func (c *Client) ReportDirectories(found []meta.Found, done func()) {
	c.askController(&controllerRequest{Found: found, details: details{From: c.id}}, func(*controllerResponse) { done() })
}
