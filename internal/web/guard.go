// Package web has the checks that all routes over HTTP share: of host and origin, and of the login
// of a Kafka user. Each service below it has its own routes and its own format of errors.
package web

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/config"
)

// policy lets a page run only its own scripts, and reach only its own server. With Trusted Types
// the browser also refuses to parse a string as markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; " +
	"form-action 'self'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// bodyTimeout is the longest wait for the body of a request.
const bodyTimeout = 15 * time.Second

// Guard protects the routes of a service from other web sites.
type Guard struct {
	Service string   // the name of the service in messages
	Hosts   []string // the host names that the service has besides localhost
	// Listeners is the configuration whose Kafka listeners add their host names. It may be nil.
	Listeners    *config.Config
	HostsSetting string // the setting that adds host names
	// Refuse sends an error in the format of the service. http.Error sends plain text.
	Refuse func(w http.ResponseWriter, message string, status int)
}

// Protect refuses requests for an unknown host name, against DNS rebinding. It also refuses all
// requests of other origins, except for a link to the path /.
func (g Guard) Protect(next http.Handler) http.Handler {
	origins := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			// net/http also waits for the body of a request that is refused. Setting the deadline
			// fails only when the connection is closed.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
		}
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if name := hostOf(r); !knownHost(g.Hosts, name) && !g.namesListener(name) {
			g.Refuse(w,
				fmt.Sprintf("The %s does not respond to requests for the host name %q. If that is its name, add it to %s.", g.Service, name, g.HostsSetting),
				http.StatusMisdirectedRequest)
			return
		}
		checked := *r
		if r.URL.Path != "/" {
			checked.Method = http.MethodPost // the library checks only methods that write
		}
		if origins.Check(&checked) != nil {
			g.Refuse(w, "The "+g.Service+" refuses requests from other origins. A proxy must pass on the header Host.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// namesListener reports whether a Kafka listener has a host name now. It may have got it at run
// time.
func (g Guard) namesListener(name string) bool {
	return g.Listeners != nil && name != "" && slices.ContainsFunc(slices.Concat(g.Listeners.Listeners(), g.Listeners.AdvertisedListeners()),
		func(l config.Listener) bool { return strings.EqualFold(l.Host, name) })
}

func hostOf(r *http.Request) string {
	name, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		name = strings.Trim(r.Host, "[]")
	}
	return strings.TrimSuffix(name, ".")
}

// knownHost reports whether another web site cannot control a host name. An address has no DNS
// record.
func knownHost(names []string, name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil || strings.EqualFold(name, "localhost") ||
		(name != "" && slices.ContainsFunc(names, func(known string) bool { return strings.EqualFold(known, name) }))
}

// HostNames returns the names of this machine and of its Kafka listeners, the host of the listener
// of a service, and the further names that an operator has set.
func HostNames(cfg *config.Config, listenerHost string, further []string) []string {
	machine, _ := os.Hostname() // the name is empty after an error
	names := []string{machine, listenerHost}
	for _, l := range slices.Concat(cfg.Listeners(), cfg.AdvertisedListeners()) {
		names = append(names, l.Host)
	}
	for _, name := range further {
		names = append(names, hostOf(&http.Request{Host: name})) // without a port
	}
	return names
}
