package member

import (
	"encoding/json"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// controllerRequest is a request from a broker to the controller, with one field set. Each request
// may be repeated when its response is lost. The nodes exchange it as JSON, so the names of the
// fields must stay.
type controllerRequest struct {
	Register  *meta.Registration `json:",omitempty"`
	Heartbeat *meta.Heartbeat    `json:",omitempty"`
	Grant     *grant             `json:",omitempty"` // asks for a block of producer IDs
	Create    []string           `json:",omitempty"` // missing topics that a client needs
	Offsets   bool               `json:",omitempty"` // asks for the topic __consumer_offsets
	// Transactions asks for the topic __transaction_state. Nodes know it from level 2 on.
	Transactions bool   `json:",omitempty"`
	Alter        *alter `json:",omitempty"` // changes of in-sync replicas
	// Streams has internal topics of a streams group. Nodes know it from level 3 on.
	Streams []meta.NewTopic `json:",omitempty"`
	// ShareStates asks for the topic __share_group_state, and DeadLetters for a dead letter topic with
	// this name. Nodes know them from level 3 on.
	ShareStates bool   `json:",omitempty"`
	DeadLetters string `json:",omitempty"`
	// Found has the replicas on the broker From that lie in another log directory than the image
	// says.
	Found []meta.Found `json:",omitempty"`
	From  int32        `json:",omitempty"`
	// Admit is a node that becomes a member of the quorum, or has a new address.
	Admit *meta.Node `json:",omitempty"`
	// Incarnation and Cluster identify the sender of Admit. Older releases leave them empty.
	Incarnation wire.UUID `json:",omitzero"`
	Cluster     string    `json:",omitempty"`
	// Epoch is the broker epoch of the sender of Admit, if it has registered since its start.
	Epoch int64 `json:",omitempty"`
	// Replaces allows Admit to replace a voter with the same node ID, whose directory is lost.
	Replaces bool `json:",omitempty"`
	// Join is a member that becomes a voter when its log is complete.
	Join *meta.Node `json:",omitempty"`
	// IfNamed limits Join to a node that the settings of the controller name.
	IfNamed bool `json:",omitempty"`
	// FirstUsers become the users of a cluster that has never had any. Nodes of release 0.1.0 do
	// not know this request. It is sent at level 2 of the cluster.
	FirstUsers []meta.ScramUpsertion `json:",omitempty"`
	// A request with Who asks a node for its identity. It is answered even before there is a quorum.
	Who bool `json:",omitempty"`
}

// grant identifies the broker that asks for producer IDs.
type grant struct {
	Broker int32
	Epoch  int64
}

// controllerResponse is the response to a controllerRequest.
type controllerResponse struct {
	Code      wire.Code             `json:",omitempty"`
	Message   string                `json:",omitempty"`
	Index     int64                 // index of the image that contains the decision
	Heartbeat *meta.HeartbeatAnswer `json:",omitempty"`
	First     int64                 `json:",omitempty"` // first producer ID of the block
	Codes     map[string]wire.Code  `json:",omitempty"` // errors by topic name
	Reasons   map[string]string     `json:",omitempty"` // errors of Streams by topic name
	Altered   []wire.Code           `json:",omitempty"` // results of Alter.Changes
	Who       *quorum.Introduction  `json:",omitempty"`
	Seen      string                `json:",omitempty"` // host from which the request came
}

func refusedResponse(err error) *controllerResponse {
	code, message := Refusal(err)
	return &controllerResponse{Code: code, Message: message}
}

func (a *controllerResponse) err() error {
	if a.Code == wire.None {
		return nil
	}
	return &meta.Refusal{Code: a.Code, Message: a.Message}
}

// AskFor is the time for which a request is repeated while there is no controller. An election
// takes a fraction of it.
const AskFor = 10 * time.Second

// askAgain is the pause between two attempts.
const askAgain = 20 * time.Millisecond

// Repeats reports whether a request for which no controller was found is sent again. That ends at
// over, unless over is zero, and with Stop. A node that runs alone has no other controller to wait
// for.
func (m *Member) Repeats(over time.Time) bool {
	return !m.alone && !m.stopped.Load() && (over.IsZero() || time.Now().Before(over))
}

// askController sends a request to the controller, which may be this node. done is called when this
// node has the image that contains the decision. While there is no controller the request is
// repeated, at most for AskFor. It must not be called on an event loop.
func (m *Member) askController(a *controllerRequest, done func(*controllerResponse)) {
	m.askControllerUntil(a, time.Now().Add(AskFor), done)
}

func (m *Member) askControllerUntil(a *controllerRequest, over time.Time, done func(*controllerResponse)) {
	m.askControllerOnce(a, func(b *controllerResponse) {
		if b.Code == wire.NotController && m.Repeats(over) {
			time.AfterFunc(askAgain, func() { m.askControllerUntil(a, over, done) })
			return
		}
		m.whenImage(func(im *meta.Image) bool { return im.Index() >= b.Index }, func() { done(b) })
	})
}

// askControllerOnce sends a request to the current leader. NOT_CONTROLLER may mean that the result
// is unknown, because the connection broke.
func (m *Member) askControllerOnce(a *controllerRequest, done func(*controllerResponse)) {
	leader := m.quorum.Leader()
	if leader == m.id {
		m.decideRequest(a, done)
		return
	}
	l := m.link(leader)
	if l == nil {
		done(&controllerResponse{Code: wire.NotController, Message: "no node leads the metadata quorum"})
		return
	}
	message, err := json.Marshal(a)
	if err != nil {
		done(refusedResponse(err))
		return
	}
	l.ask.Ask(keyed(askKey, message), func(reply []byte, err error) {
		b := new(controllerResponse)
		if err == nil {
			err = json.Unmarshal(reply, b)
		}
		if err != nil {
			b = &controllerResponse{Code: wire.NotController, Message: err.Error()}
		}
		done(b)
	})
}

// decideRequest decides a request on this node. Only the leader of the quorum can do that; others
// respond with NOT_CONTROLLER.
func (m *Member) decideRequest(a *controllerRequest, done func(*controllerResponse)) {
	b := new(controllerResponse)
	decided := func(im *meta.Image, err error) {
		if err != nil {
			b = refusedResponse(err)
		}
		b.Index = im.Index()
		done(b)
	}
	switch {
	case a.Register != nil:
		m.decideRegistration(a.Register, decided)
	case a.Heartbeat != nil:
		m.decideHeartbeat(a.Heartbeat, b, decided)
	case a.Grant != nil:
		m.quorum.Propose(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
			rs, b.First, err = meta.GrantProducerIDsAt(im, a.Grant.Broker, a.Grant.Epoch, m.o.Wall())
			return rs, err
		}, decided)
	case a.Create != nil:
		m.decideTopics(a.Create, b, decided)
	case a.Streams != nil:
		m.decideStreamsTopics(a.Streams, b, decided)
	case a.Offsets:
		m.decideOffsetsTopic(decided)
	case a.Transactions:
		m.decideTransactionsTopic(decided)
	case a.ShareStates:
		m.decideShareStateTopic(decided)
	case a.DeadLetters != "":
		m.decideDeadLetterTopic(a.DeadLetters, decided)
	case a.Alter != nil:
		m.quorum.Propose(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
			rs, results, err := meta.AlterPartition(im, a.Alter.Broker, a.Alter.Epoch, a.Alter.Changes, m.Rules())
			b.Altered = b.Altered[:0]
			for i := range results {
				b.Altered = append(b.Altered, results[i].Code)
			}
			return rs, err
		}, decided)
	case a.Found != nil:
		m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
			return meta.MoveReplicas(im, a.From, a.Found, m.Rules())
		}, decided)
	case a.Admit != nil:
		m.decideAdmission(a, decided)
	case a.FirstUsers != nil:
		m.decideFirstUsers(a.FirstUsers, decided)
	case a.Join != nil && m.image().Cordoned(a.Join.ID): // the node is leaving the cluster
		decided(m.image(), wire.InvalidRequest)
	case a.Join != nil && a.IfNamed && !m.alone && !m.search.names(a.Join.ID):
		m.search.ask() // the node may not have run at the last search
		decided(m.image(), wire.InvalidRequest)
	case a.Join != nil:
		m.AddVoter(a.Join.ID, a.Join.Directory, time.Now(), func(err error) { decided(m.image(), err) })
	default:
		decided(m.image(), nil) // an empty request asks for the index of the image
	}
}
