// Package growth lets a second node join a node that names only itself in controller.quorum.voters.
//
// Such a node runs alone: it has no heartbeats, keeps a low level, and starts even if its controller port
// is taken. Beside it a Listener waits at the address of the controller listener, with the same TLS and
// logins. It serves nothing. When another node asks there for the quorum, the Listener marks the log
// directories, and the program starts the node again as a cluster of one. The other node repeats its
// question, and joins. Each later start finds the mark.
package growth

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// Marked reports whether another node has asked to join the node with these log directories.
func Marked(dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, config.GrownFile))
		return err == nil
	})
}

// markAll durably marks the log directories. It fails only if none can be marked.
func markAll(dirs []string) error {
	var errs []error
	for _, dir := range dirs {
		if err := mark(dir); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) < len(dirs) {
		return nil
	}
	return errors.Join(errs...)
}

func mark(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "meta.properties")); err != nil {
		return err // The disk is not mounted, and a file would keep it from becoming a log directory.
	}
	if err := os.WriteFile(filepath.Join(dir, config.GrownFile), nil, 0o644); err != nil {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// check returns an error if the node must not become a cluster by itself.
func check(cfg *config.Config, logins *login.Listeners) error {
	controller, clients := cfg.ControllerListener(), cfg.Listeners()
	if slices.ContainsFunc(clients, func(l config.Listener) bool { return l.Port == 0 }) {
		return errors.New("a listener for clients has port 0, and a cluster needs a fixed port")
	}
	// A node may do everything, so the controller listener must admit nobody whom the others refuse.
	admitsAnyone := func(l config.Listener) bool {
		secure := logins.TLS(l.Name)
		return !l.SASL() && (secure == nil || secure.ClientAuth != tls.RequireAndVerifyClientCert)
	}
	asOpen := func(l config.Listener) bool { return admitsAnyone(l) && (controller.Loopback() || !l.Loopback()) }
	if admitsAnyone(controller) && (cfg.Authorizer().Enabled || !slices.ContainsFunc(clients, asOpen)) {
		return fmt.Errorf("%s has less protection than the listeners for clients: give it SASL or ssl.client.auth=required, "+
			"or use controller.quorum.bootstrap.servers in place of controller.quorum.voters", controller)
	}
	return nil
}

// A Listener waits for the first node that wants to join.
type Listener struct {
	server  *netio.Server
	logins  *login.Listeners
	workers *work.Pools
	self    introduction
	wanted  chan struct{} // has an element after the question of a node that may join
	asked   chan struct{}
	stop    chan struct{}
	running sync.WaitGroup
}

// introduction has the fields of quorum.Introduction by which a node recognises another cluster.
type introduction struct {
	Node      int
	ClusterID string
}

// maxFrame limits the frames of a login and of the first question, in bytes.
const maxFrame = 1 << 20

// Listen opens the controller listener of cfg, which was loaded with config.Grown. cluster is the id of
// the running node's cluster.
func Listen(cfg *config.Config, cluster string, log *slog.Logger) (_ *Listener, err error) {
	l := &Listener{
		workers: work.NewPools(),
		self:    introduction{cfg.Int("node.id"), cluster},
		wanted:  make(chan struct{}, 1),
		asked:   make(chan struct{}),
		stop:    make(chan struct{}),
	}
	if l.logins, err = login.Open(loginOptions(cfg, log, l.workers)); err != nil {
		l.workers.Stop()
		return nil, err
	}
	defer func() {
		if err != nil {
			l.logins.Close()
			l.workers.Stop()
		}
	}()
	if err := check(cfg, l.logins); err != nil {
		return nil, err
	}
	at := cfg.ControllerListener()
	l.server, err = netio.Listen(netio.Options{
		Listeners:      []netio.Listener{{Name: at.Name, Host: at.Host, Port: at.Port}},
		Loops:          1,
		MaxConnections: 100,
		MaxFrame:       maxFrame,
		Shared:         true,
		TLS:            l.logins.TLS,
		Expected:       func(_ netip.AddrPort, err error) bool { return errors.Is(err, errAlone) },
		Log:            log,
		Fatal:          func(err error) { log.Error("the listener for a second node has failed", "err", err) },
	}, handler{l})
	if err != nil {
		return nil, err
	}
	if at.Protocol != "PLAINTEXT" {
		l.running.Go(l.renew)
	}
	l.running.Go(func() { l.markWhenWanted(cfg.DataDirs(), log) })
	return l, nil
}

// markWhenWanted marks the log directories at the first question of a node, and closes asked. After a
// failure the node keeps serving alone, and the next question repeats the attempt.
func (l *Listener) markWhenWanted(dirs []string, log *slog.Logger) {
	for first := true; ; first = false {
		select {
		case <-l.stop:
			return
		case <-l.wanted:
		}
		err := markAll(dirs)
		if err == nil {
			close(l.asked)
			return
		}
		if first {
			log.Warn("another node cannot join until this one can create a file in a log directory", "err", err)
		}
	}
}

// loginOptions returns those of a node without metadata. Nodes log in without it, as at the creation of
// a cluster.
func loginOptions(cfg *config.Config, log *slog.Logger, workers *work.Pools) login.Options {
	began := time.Now()
	now := func() int64 { return time.Since(began).Milliseconds() + 1 }
	return login.Options{
		Config:     cfg,
		Log:        log,
		Image:      meta.Empty,
		Workers:    workers,
		Delegation: delegation.New("", 0, 0),
		Now:        now,
		NowOn:      func(*netio.Conn) int64 { return now() },
		Wall:       func() int64 { return time.Now().UnixMilli() },
		API: func(key int16) (name string, minVersion, maxVersion int16) {
			for _, a := range wire.APIs {
				if a.Key == key {
					return a.Name, a.Min, a.Max
				}
			}
			return "", 0, 0
		},
		RespondVersions: func(_ *netio.Conn, reply *netio.Reply, _ wire.Header, _ []byte) bool {
			reply.Abort(errAlone)
			return false
		},
	}
}

// renew keeps certificates and keys current until Close.
func (l *Listener) renew() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-l.stop:
			return
		case now := <-tick.C:
			l.logins.Tick(now)
		}
	}
}

// Asked returns a channel that is closed when a node has asked for the quorum, and the log directories
// are marked. It is nil for a nil Listener.
func (l *Listener) Asked() <-chan struct{} {
	if l == nil {
		return nil
	}
	return l.asked
}

// Close frees the port. It does nothing for a nil Listener.
func (l *Listener) Close() {
	if l == nil {
		return
	}
	close(l.stop)
	l.running.Wait()
	_ = l.server.Close() // There is nothing to save.
	l.logins.Close()
	l.workers.Stop()
}

var errAlone = errors.New("this node runs alone")

type handler struct{ *Listener }

func (h handler) Opened(c *netio.Conn) {
	st := new(login.State)
	c.Context = st
	h.logins.NodeOpened(c, st)
}

// Frame closes the connection after its first request. Health checks and clients do not send the
// question of a node. A node of another cluster cannot join, and gets the response that tells it so.
func (h handler) Frame(c *netio.Conn, r *netio.Reply) {
	if !h.logins.AdmitNode(c, c.Context.(*login.State), r) {
		return
	}
	var question struct {
		Who         bool
		Cluster     string
		Offer       json.RawMessage
		Unreachable string
	}
	decoded := nodecall.KeyOf(r.Frame) == nodecall.KeyController && json.Unmarshal(r.Frame[2:], &question) == nil
	switch {
	case !decoded || !question.Who || question.Offer != nil || question.Unreachable != "":
	case question.Cluster != "" && question.Cluster != h.self.ClusterID:
		response, _ := json.Marshal(struct{ Who introduction }{h.self}) // A number and a string cannot fail.
		r.Buf = append(r.Buf, response...)
		r.Send()
		return
	default:
		select {
		case h.wanted <- struct{}{}:
		default:
		}
	}
	r.Abort(errAlone)
}

func (h handler) Closed(c *netio.Conn, _ error) {
	if st, ok := c.Context.(*login.State); ok {
		h.logins.Closed(st)
	}
}
