package admin

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
)

// livez tells a supervisor whether to restart the process. A long recovery or a failed disk does
// not make it fail, because a restart would not help.
func (s *Server) livez(w http.ResponseWriter, _ *http.Request) { respond(w, http.StatusOK, "ok") }

// readyz tells a load balancer whether to send clients to this broker. With the parameter cluster
// a ready broker describes its cluster to callers on this machine. The health check of a container
// asks for that, because it has no login for the client listeners. With the parameter in-sync
// the broker must also have caught up since its start, and must not lag after a demotion. With the
// parameter connected it must not be isolated from its cluster.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	why := s.unready()
	if why == "" && r.URL.Query().Has("connected") {
		why = s.isolated()
	}
	if why == "" && r.URL.Query().Has("in-sync") {
		why = s.catchingUp()
	}
	if why != "" {
		respond(w, http.StatusServiceUnavailable, why)
		return
	}
	if !r.URL.Query().Has("cluster") || !fromThisMachine(r) {
		respond(w, http.StatusOK, "ok")
		return
	}
	node, brokers := s.view.Load().Node(), 0
	for _, b := range node.Brokers {
		if !b.Fenced {
			brokers++
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	// The client may have gone.
	_ = json.NewEncoder(w).Encode(map[string]any{
		"node": node.ID, "roles": node.Roles, "cluster_id": node.ClusterID, "controller": node.Controller, "brokers": brokers,
	})
}

// fromThisMachine reports whether a request comes from loopback, or from the address that it went
// to.
func fromThisMachine(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	own, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return err == nil && (remote.Addr().Unmap().IsLoopback() || (ok && own.AddrPort().Addr().Unmap() == remote.Addr().Unmap()))
}

func (s *Server) unready() string {
	v := s.view.Load()
	switch {
	case s.stopping.Load():
		return "stopping"
	case v == nil:
		return "starting: the log directory is being opened, or the node waits for its cluster"
	}
	return v.Unready()
}

// isolated is no part of plain readiness, because an isolated broker may be the last survivor, and its
// committed records should then stay within the reach of clients.
func (s *Server) isolated() string {
	if why := s.view.Load().Isolation(); why != "" {
		return "isolated: " + why
	}
	return ""
}

// catchingUp returns what a broker that serves still lacks after its start, or "". A rolling
// restart must not stop the next node before then. After the first "" only the lag after a demotion
// counts. Otherwise an overload could take all brokers out of their load balancer.
func (s *Server) catchingUp() string {
	v := s.view.Load()
	if s.caughtUp.Load() {
		return v.Lagging()
	}
	if n := v.ReplicasOutOfSync(); n > 0 {
		return fmt.Sprintf("catching up: replicas that are not in sync yet: %d", n)
	}
	if v.AwaitsVote() {
		return "catching up: the node has no vote in the metadata quorum yet"
	}
	if ids := v.UnheardBrokers(); ids != nil {
		return fmt.Sprintf("catching up: brokers that have not reached this node yet: %v", ids)
	}
	s.caughtUp.Store(true)
	return ""
}

func respond(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text + "\n")) // the client may have gone
}
