// Package admin is the admin listener of a broker. It serves metrics for Prometheus, the checks
// /livez and /readyz, and Go's profiles over HTTP. It reads a broker.View and changes nothing. The
// console shares the listener, and guards its routes itself.
//
// It listens before the broker starts, so that /livez responds during the recovery of a log.
// Without requests it costs one goroutine that waits for connections. The cost of requests is
// bounded: the number of connections, their headers and times are limited here. Options.Series
// limits the size of a metrics response, and one such response is gathered at a time.
package admin

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/web"
)

// Options of a Server.
type Options struct {
	Host  string // a name or an address; empty means all interfaces
	Port  int    // 0 means any free port
	Pprof bool   // serve Go's profiles
	// Loopback means that the server listens on loopback only. Requests for other host names than
	// that of this machine are then refused, against DNS rebinding.
	Loopback bool
	// Login leaves only /livez and /readyz open to other machines. For all else they need TLS, on
	// the same port, and the login of a user that may describe the cluster.
	Login bool
	// TLS lets clients use TLS on the same port, also without Login. The console needs that.
	TLS bool
	// MetricsPassword returns the password of MetricsUser. It is called for each login, so a new
	// password needs no restart. nil, or an error: only the users of the cluster can log in.
	MetricsPassword func() (string, error)
	// Series limits the series of topics and partitions in a response, and also those of groups.
	Series int
	Log    *slog.Logger
}

const (
	maxConnections = 32
	maxHeaderBytes = 16 << 10
	headerTime     = 5 * time.Second  // time for the headers of a request to arrive
	writeTime      = 20 * time.Second // time for a response to be sent
	// time between two requests; longer than the usual minute between two scrapes
	idleTime = 90 * time.Second
)

// Server is the admin listener.
type Server struct {
	options  Options
	listener net.Listener
	http     http.Server
	metrics  metrics
	ended    sync.WaitGroup

	view     atomic.Pointer[broker.View] // nil while the broker starts
	console  atomic.Pointer[Console]     // nil while the broker starts
	stopping atomic.Bool
	caughtUp atomic.Bool   // see catchingUp
	checking chan struct{} // full while a password is checked
}

// Listen opens the port and serves. Until Show is called, /readyz reports that the broker is
// starting.
func Listen(o Options) (*Server, error) {
	l, err := tcpport.Listen(net.JoinHostPort(o.Host, strconv.Itoa(o.Port)))
	if err != nil {
		return nil, fmt.Errorf("admin listener: %w", err)
	}
	return serve(l, o), nil
}

func serve(l net.Listener, o Options) *Server {
	s := &Server{options: o, listener: web.LimitConnections(l, maxConnections), checking: make(chan struct{}, 1)}
	if s.options.Log == nil {
		s.options.Log = slog.New(slog.DiscardHandler)
	}
	if o.Login || o.TLS {
		s.listener = web.OptionalTLS(s.listener, s.currentTLS)
	}
	s.metrics.server = s
	routes := sync.OnceValue(s.routes) // made at the first request, so that the start does not pay for them
	route := func(w http.ResponseWriter, r *http.Request) { routes().ServeHTTP(w, r) }
	s.http = http.Server{
		Handler:           s.guard(http.HandlerFunc(route)),
		ConnContext:       web.WithConn,
		ReadHeaderTimeout: headerTime, // no ReadTimeout: it would end a long profile
		IdleTimeout:       idleTime,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(s.options.Log.Handler(), slog.LevelDebug), // any client can cause these errors
	}
	s.ended.Go(func() {
		if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			s.options.Log.Error("the admin listener has stopped unexpectedly", "err", err)
		}
	})
	return s
}

// currentTLS returns the configuration of the broker, which follows renewed certificates.
func (s *Server) currentTLS() *tls.Config {
	if v := s.view.Load(); v != nil {
		return v.TLS()
	}
	return nil
}

// Addr returns the address of the listener.
func (s *Server) Addr() netip.AddrPort {
	a := s.listener.Addr().(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// Show makes the server show a broker that serves now.
func (s *Server) Show(v broker.View) { s.view.Store(&v) }

// Console is the web console.
type Console interface {
	http.Handler
	// Serves reports whether a request belongs to the console.
	Serves(*http.Request) bool
}

// ShowConsole passes the requests of a console to it from now on.
func (s *Server) ShowConsole(c Console) { s.console.Store(&c) }

// Stopping makes /readyz report that the broker is stopping.
func (s *Server) Stopping() { s.stopping.Store(true) }

// Close ends the listener and all responses in progress.
func (s *Server) Close() error {
	err := s.http.Close()
	s.ended.Wait()
	return err
}

func (s *Server) routes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", s.livez)
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.HandleFunc("GET /metrics", s.metrics.serve)
	mux.HandleFunc("GET /metrics/detail", s.metrics.serveDetail)
	mux.HandleFunc("GET /{$}", s.index)
	if s.options.Pprof {
		profiles(mux)
	}
	return mux
}

// guard limits the time of each response and refuses requests with a body. On loopback it also
// refuses requests for other host names. It applies Options.Login to all routes but those of the
// console.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := s.console.Load(); c != nil && (*c).Serves(r) {
			setWriteTime(w, writeTime)
			(*c).ServeHTTP(w, web.WithTLSState(r))
			return
		}
		if s.options.Loopback && !local(r.Host) {
			http.Error(w, "this listener only responds to requests for localhost", http.StatusMisdirectedRequest)
			return
		}
		if r.ContentLength != 0 {
			// Do not wait for the body.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now())
			w.Header().Set("Connection", "close")
			http.Error(w, "requests to this listener must not have a body", http.StatusBadRequest)
			return
		}
		setWriteTime(w, writeTime)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if !s.options.Login || s.admitted(w, r) {
			next.ServeHTTP(w, r)
		}
	})
}

// setWriteTime sets the time that a response has from now on.
func setWriteTime(w http.ResponseWriter, d time.Duration) {
	// Fails only when the connection is closed.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(d))
}

// local reports whether a Host header names this machine.
func local(host string) bool {
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = host
	}
	if name == "localhost" || name == "" {
		return true
	}
	ip, err := netip.ParseAddr(name)
	return err == nil && ip.Unmap().IsLoopback()
}

func (s *Server) index(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Vary", "Accept") // a browser gets the console
	text := "/metrics         for Prometheus, by topic\n/metrics/detail  the same by partition\n/livez           200 while the process runs\n" +
		"/readyz          200 when clients are served, else 503 with the reason\n"
	if s.options.Pprof {
		text += "/debug/pprof/    Go's profiles\n"
	}
	_, _ = w.Write([]byte(text)) // the client may have gone
}
