package member

import (
	"encoding/json"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/cluster/reach"
	"github.com/millrace/millrace/internal/cluster/walltime"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// controllerRequest is a request to the controller. At most one field outside details is set, and
// names the operation. A request without an operation asks for the index of the newest decision.
//
// Each request may be repeated when its response is lost. The nodes exchange it as JSON, so the names
// of the fields must stay.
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
	// Schemas asks for a topic with this name for the schema registry. Nodes know it from level 5 on.
	Schemas string `json:",omitempty"`
	// Remote is a change of the lists of segments in the bucket. Nodes know it from level 4 on.
	Remote *meta.RemoteChange `json:",omitempty"`
	// Link is a change of a cluster link. Nodes know it from level 8 on.
	Link *meta.LinkChange `json:",omitempty"`
	// Controller registers a node with only the controller role. Nodes know it from level 6 on.
	Controller *meta.Controller `json:",omitempty"`
	// Found has the replicas on the broker From that lie in another log directory than the image
	// says.
	Found []meta.Found `json:",omitempty"`
	// Cordons has the cordoned log directories of a broker. Nodes know it from level 6 on.
	Cordons *meta.CordonReport `json:",omitempty"`
	// Endpoints has the changed listeners of a running broker. Nodes know it from level 6 on.
	Endpoints *meta.EndpointChange `json:",omitempty"`
	// Release ends the memory of the requests of a broker. Nodes know it from level 7 on.
	Release *forward.ID `json:",omitempty"`
	// Suspect reports a slow node, and Demote is the order of an operator. Nodes know them from level 7 on.
	Suspect *demotion.Suspicion `json:",omitempty"`
	Demote  *demotion.Order     `json:",omitempty"`
	// LogEnds has the reports of a broker for the comparison of logs. Nodes know it from level 7 on.
	LogEnds *logEnds `json:",omitempty"`
	// Admit is a node that becomes a member of the quorum, or has a new address.
	Admit *meta.Node `json:",omitempty"`
	// Join is a member that becomes a voter when its log is complete.
	Join *meta.Node `json:",omitempty"`
	// FirstUsers become the users of a cluster that has never had any. Nodes of release 0.1.0 do
	// not know this request. It is sent at level 2 of the cluster.
	FirstUsers []meta.ScramUpsertion `json:",omitempty"`
	// Standing asks any node about this broker, which stands still. Nodes know it from level 7 on.
	Standing *int32 `json:",omitempty"`
	// Leaders asks any node for the leaders in its image. Nodes know it from level 8 on.
	Leaders reach.Question `json:",omitempty"`
	// A request with Who asks a node for its identity. It gets a response even before there is a
	// quorum.
	Who bool `json:",omitempty"`
	// Time asks any node for its wall time. Release 0.4.0 and earlier ones take it for an empty request.
	Time bool `json:",omitempty"`

	details
}

// details has the further arguments of some operations. JSON has them beside the operation.
type details struct {
	// From is the node that sends Found or Unreachable.
	From int32 `json:",omitempty"`
	// Incarnation and Cluster identify the sender of Admit, and Cluster also that of Heartbeat,
	// Controller and Who. Older releases leave them empty.
	Incarnation wire.UUID `json:",omitzero"`
	Cluster     string    `json:",omitempty"`
	// Epoch is the broker epoch of the sender of Admit or Register, if it has registered since its start.
	Epoch int64 `json:",omitempty"`
	// Client has caused Create, Streams or Link. It is only for events, and releases up to 0.9.0
	// ignore it.
	Client *events.Client `json:",omitempty"`
	// Request identifies a request that must take effect once. Nodes know it from level 7 on.
	Request *forward.ID `json:",omitempty"`
	// Level is the level of the cluster that the sender of Admit needs.
	Level int16 `json:",omitempty"`
	// Replaces allows Admit to replace a voter with the same node ID, whose directory is lost.
	Replaces bool `json:",omitempty"`
	// IfNamed limits Join to a node that the settings of the controller name.
	IfNamed bool `json:",omitempty"`
	// Brief limits the response to Who to the node and its cluster. Release 0.5.0 and earlier ones ignore it.
	Brief bool `json:",omitempty"`
	// Offer makes the connection of Who an offer. Unreachable is an address of the receiver of Who to which
	// the sender cannot connect. Release 0.4.0 and earlier ones ignore both.
	Offer       *offer `json:",omitempty"`
	Unreachable string `json:",omitempty"`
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
	Standing  *standing             `json:",omitempty"`
	Leaders   reach.Answer          `json:",omitempty"`
	Time      walltime.Reading      `json:",omitzero"`
	Seen      string                `json:",omitempty"` // host from which the request came
	// Exempt tells the sender of a heartbeat to keep serving without metadata. It is set from level 8 on.
	Exempt bool `json:",omitempty"`
	// Waits has the partitions of LogEnds that stay without a leader. Releases up to 0.8.0 leave it out.
	Waits []meta.ElectionWait `json:",omitempty"`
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

// encode returns the request as JSON.
func (a *controllerRequest) encode() []byte {
	message, _ := json.Marshal(a) // this type can always be encoded
	return message
}

// askOver sends an encoded controllerRequest to another node. Without a valid response done gets
// NOT_CONTROLLER, and the result is unknown.
func askOver(l *peer.Link, message []byte, done func(*controllerResponse)) {
	l.Call(nodecall.Controller, message, func(response []byte, err error) {
		b := new(controllerResponse)
		if err == nil {
			err = json.Unmarshal(response, b)
		}
		if err != nil {
			b = &controllerResponse{Code: wire.NotController, Message: err.Error()}
		}
		done(b)
	})
}
