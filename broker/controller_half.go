package broker

import (
	"github.com/millrace/millrace/internal/cluster/changes"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// controllerHalf is the part of a node that keeps the metadata of the cluster. It has the quorum,
// the controller listener, and the APIs with the column control. It also runs without a broker
// half.
type controllerHalf struct {
	*common
	member *member.Member
	broker brokerHooks // may be replaced before open

	changes *changes.Watcher

	tokenSweeper *delegation.Sweeper // nil without delegation tokens
}

// brokerHooks has the calls of the controller half to the broker half.
type brokerHooks struct {
	onImage func(old, new *meta.Image)
	// frame gets the requests at the controller listener that are not for the controller half.
	frame  func(conn *netio.Conn, reply *netio.Reply, from *origin)
	closed func(conn *netio.Conn, cl *client)
}

// newControllerHalf needs the open log directories. It starts nothing.
func newControllerHalf(n *common) *controllerHalf {
	h := &controllerHalf{common: n, broker: brokerHooks{
		onImage: func(old, new *meta.Image) {
			if n.setDynamic(old, new) {
				n.listeners.Reconfigure()
			}
		},
		frame:  func(_ *netio.Conn, reply *netio.Reply, _ *origin) { reply.Abort(errUnsupported) },
		closed: func(*netio.Conn, *client) {},
	}}
	h.changes = changes.NewWatcher(n.events, n.config)
	h.member = member.New(member.Options{
		Config:      h.config,
		Incarnation: h.incarnation,
		FS:          h.options.FS,
		Log:         h.log,
		Now:         h.now,
		Wall:        h.wall,
		Clock:       h.wallClock,
		Fatal:       h.options.Fatal,
		Cancel:      h.options.Cancel,
		Metadata:    h.disks.Metadata,
		All:         h.disks.All,
		Dirs:        h.disks.Data,
		Opened:      func(q *quorum.Quorum) { h.quorum = q },
		NoteImage:   h.listeners.NoteImage,
		OnImage:     h.onImage,
		Changes:     h.changes,
		Clients:     h,
		Admit:       h.admit,
		TLS:         h.listeners.TLS,
		Dialer:      h.listeners.Dialer(),
		Removed:     h.options.Removed,

		BrokerDialer:       h.listeners.BrokerDialer,
		CheckBrokerLogin:   h.listeners.CheckBrokerLogin,
		LessProtected:      h.listeners.ControllerLessProtected,
		ReplicateByDefault: h.options.ReplicateByDefault,
		RaftHeartbeat:      h.options.raftHeartbeat,
	})
	return h
}

// onImage runs on the quorum's goroutine.
func (h *controllerHalf) onImage(old, new *meta.Image) {
	h.broker.onImage(old, new)
	if h.quorum.Leader() == h.id {
		h.changes.ImageChanged(old, new)
	}
}

// open opens the controller listener and the metadata log, and joins the cluster. That includes the
// registration of a broker half. After an error nothing stays open.
func (h *controllerHalf) open() (err error) {
	if err = h.member.Open(); err != nil {
		return err
	}
	if err = h.member.Join(); err == nil {
		h.startTokenSweeps()
		err = login.CreateFirstUsers(h.config, h.image(), h.log, h.member.Client.CreateFirstUsers)
	}
	if err != nil {
		_ = h.close() // the first error is reported
	}
	return err
}

func (h *controllerHalf) close() error {
	h.tokenSweeper.Stop()
	return h.member.Close()
}

// Opened is called by netio for a new connection at the controller listener.
func (h *controllerHalf) Opened(conn *netio.Conn) {
	cl := attachClient(conn, h.metrics)
	cl.node = true
	h.listeners.NodeOpened(conn, &cl.auth)
}

// admit is member.Options.Admit.
func (h *controllerHalf) admit(conn *netio.Conn, reply *netio.Reply) bool {
	return h.listeners.AdmitNode(conn, &conn.Context.(*client).auth, reply)
}

// Frame handles a request of another node, or one of a client that it has forwarded.
func (h *controllerHalf) Frame(conn *netio.Conn, reply *netio.Reply) {
	from, frame, err := unwrap(reply.Frame)
	if err != nil {
		reply.Abort(err)
		return
	}
	reply.Frame = frame
	header, body, err := wire.DecodeHeader(frame)
	a := apiFor(header.Key)
	if err != nil || a == nil || a.control == nil {
		h.broker.frame(conn, reply, from)
		return
	}
	c := h.newCall(conn, reply, a, &header, body, from)
	if c == nil {
		return
	}
	c.identifyRemote(from)
	switch {
	case from != nil && !h.member.MayDecideForClients():
		c.respond(func(dst []byte) []byte { return dst }) // undecided: the broker waits for another leader
	case a.cost.staysOnLoop(c.body):
		a.control(h, c)
	default:
		c.offload(a, func() { a.control(h, c) })
	}
}

// Closed is called by netio when a connection at the controller listener has closed.
func (h *controllerHalf) Closed(conn *netio.Conn, _ error) {
	if cl, ok := conn.Context.(*client); ok {
		h.broker.closed(conn, cl)
		h.listeners.Closed(&cl.auth)
	}
}
