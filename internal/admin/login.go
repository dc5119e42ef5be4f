package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/netip"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/web"
)

// loginPause follows each failed login. One password is checked at a time, so clients can try ten
// in a second, and the checks take a small part of one processor.
const loginPause = 100 * time.Millisecond

// MetricsUser may read the metrics with Options.MetricsPassword. It is not a user of the cluster,
// so Prometheus can scrape a new cluster before anybody has created a user and an ACL.
const MetricsUser = "metrics"

// admitted reports whether a server with Options.Login serves the request. If not, it has
// responded.
func (s *Server) admitted(w http.ResponseWriter, r *http.Request) bool {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address is not on loopback
	from := peer.Addr().Unmap()
	// A browser on this machine may have been sent here under another name, by DNS rebinding.
	if r.URL.Path == "/livez" || r.URL.Path == "/readyz" || (from.IsLoopback() && local(r.Host)) {
		return true
	}
	if web.WithTLSState(r).TLS == nil {
		respond(w, http.StatusForbidden, "other machines need https on this port, with the user and the password of a client; only /livez and /readyz are open")
		return false
	}
	user, password, given := r.BasicAuth()
	err := broker.ErrLogin
	if given {
		err = s.checkLogin(r, user, password, from)
	}
	switch {
	case err == nil:
		return true
	case errors.Is(err, broker.ErrDenied):
		respond(w, http.StatusForbidden, err.Error())
	default:
		w.Header().Set("WWW-Authenticate", `Basic realm="millrace", charset="UTF-8"`)
		respond(w, http.StatusUnauthorized, broker.ErrLogin.Error())
	}
	return false
}

// checkLogin asks the broker, which has started, because the connection has its certificate.
func (s *Server) checkLogin(r *http.Request, user, password string, from netip.Addr) error {
	select {
	case s.checking <- struct{}{}:
		defer func() { <-s.checking }()
	case <-r.Context().Done():
		return r.Context().Err()
	}
	if (r.URL.Path == "/metrics" || r.URL.Path == "/metrics/detail") && s.isMetricsLogin(user, password) {
		return nil
	}
	err := s.view.Load().Admit(user, password, from)
	if errors.Is(err, broker.ErrLogin) {
		time.Sleep(loginPause)
	}
	return err
}

func (s *Server) isMetricsLogin(user, password string) bool {
	if user != MetricsUser || s.options.MetricsPassword == nil {
		return false
	}
	want, err := s.options.MetricsPassword()
	a, b := sha256.Sum256([]byte(want)), sha256.Sum256([]byte(password)) // the time must not show the length
	return err == nil && subtle.ConstantTimeCompare(a[:], b[:]) == 1
}
