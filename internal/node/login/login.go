// Package login knows how a connection gets its principal: by a TLS client certificate or by SASL
// authentication. It holds the certificates, mechanisms and users of each listener, replaces them
// at run time, and authenticates this node to the other nodes. What a principal may do is decided
// elsewhere.
//
// A node has one Listeners, and a State for each connection. It reports a connection with Opened
// and Closed, and passes each frame to Admit before it handles the request.
//
// docs/design/cluster.md describes the design as a whole.
package login

import (
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that authentication uses.
type Options struct {
	Config *config.Config
	Log    *slog.Logger
	// Image returns the newest cluster image, which has the SCRAM credentials. Open does not call
	// it.
	Image   func() *meta.Image
	Workers *work.Pools // verify tokens and read files
	// Delegation has the key for logins with delegation tokens.
	Delegation *delegation.Tokens

	Now   func() int64            // monotonic time in ms
	NowOn func(*netio.Conn) int64 // monotonic time in ms at which the event loop of the connection woke up
	Wall  func() int64            // ms since 1970

	// API returns the name and the versions of an API. The name is empty if the node lacks the API.
	API func(key int16) (name string, minVersion, maxVersion int16)
	// RespondVersions responds to an ApiVersions request that precedes the authentication. It
	// reports whether the client has got the versions.
	RespondVersions func(conn *netio.Conn, reply *netio.Reply, header wire.Header, body []byte) bool
	// Join responds to the request of a new node for a certificate. nil: new nodes are not
	// admitted.
	Join func(request []byte, from netip.Addr) (response []byte, err error)
}

// Listeners has the security of all listeners of a node. A method that takes a State must be called
// on the event loop of that connection.
type Listeners struct {
	o             Options
	secured       atomic.Pointer[securedListeners]
	reconfiguring sync.Mutex // held by Reconfigure

	timers       *work.Timers // time limits of authentications, and delayed responses
	delays       delays
	providers    *providers
	nodeFailures nodeFailures
	founders     atomic.Int32 // foundersUnknown, or the roles of the nodes that have created the cluster
	keytabs      keytabs
	image        atomic.Pointer[meta.Image] // the last one of NoteImage; nil while the node has no metadata
	firstUsers   nodeUsers
	counts       counts

	lastLook time.Time   // time of the last search for new certificates; Tick owns it
	renewing atomic.Bool // a job looks for new certificates
}

// Open reads the settings and certificates of all listeners. It starts a goroutine only to fetch
// the keys of an OAuth provider.
func Open(o Options) (*Listeners, error) {
	ls := &Listeners{o: o, timers: work.NewTimers(), providers: newProviders(o.Log), lastLook: time.Now()}
	ls.firstUsers = sync.OnceValue(ls.readFirstNodeUsers)
	if err := ls.openSecurity(); err != nil {
		ls.Close()
		return nil, err
	}
	return ls, nil
}

// Close stops all timers and waits for the requests to OAuth providers.
func (ls *Listeners) Close() {
	ls.timers.Stop()
	ls.providers.close()
}

// Tick starts the periodic work that is due: the look for new certificates and keytabs, and the
// requests for the keys of OAuth providers. One goroutine calls it each second.
func (ls *Listeners) Tick(now time.Time) {
	if now.Sub(ls.lastLook) >= lookForCertificates && !ls.renewing.Swap(true) {
		ls.lastLook = now
		ls.o.Workers.Rest.Go(func() { // the files may be on a slow disk
			defer ls.renewing.Store(false)
			ls.RenewCertificates()
			ls.RenewKeytabs()
		})
	}
	ls.providers.refresh(now)
}

// Reconfigure applies the settings that were changed at run time to new connections. It reads no
// file, so the quorum's goroutine may call it.
func (ls *Listeners) Reconfigure() {
	ls.reconfiguring.Lock()
	defer ls.reconfiguring.Unlock()
	ls.changeSASL()
	ls.changeTLS()
}

// State is the authentication of one connection. The event loop of the connection owns it.
type State struct {
	// Principal is the identity of the other end. It is Anonymous until SASL has established one.
	Principal Principal
	sasl      *saslConn // nil on a listener without SASL
	// unprotected reports that a node has left out the TLS or the login of the controller listener.
	unprotected bool
}

// Opened sets the state of a new connection. With SASL it starts the time limit for the
// authentication.
func (ls *Listeners) Opened(conn *netio.Conn, st *State) {
	*st = State{Principal: Anonymous}
	switch s := ls.securityOf(conn.Listener()); {
	case s == nil:
	case s.sasl != nil:
		st.sasl = ls.newSASLConn(conn, s.sasl)
	default:
		st.Principal = s.principalOf(conn.PeerCertificate())
	}
}

// Admit reports whether a frame is a request that the node may handle. Otherwise the frame belongs
// to the authentication or is refused, and Admit has taken over the reply.
func (ls *Listeners) Admit(conn *netio.Conn, st *State, reply *netio.Reply) bool {
	return st.sasl == nil || ls.admit(conn, st, reply)
}

// Closed stops the timer of a connection that has closed.
func (ls *Listeners) Closed(st *State) {
	if st.sasl != nil {
		ls.stopTimer(st.sasl)
	}
}
