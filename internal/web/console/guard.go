package console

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

// policy lets the page run only its own scripts, and reach only its own server. With Trusted Types
// the browser also refuses to parse a string as markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; " +
	"form-action 'self'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// Guard protects the routes of a console from other web sites. It refuses requests for a host name
// that is not localhost or in names, against DNS rebinding. It also refuses all requests of other
// origins, except for a link to the page.
func Guard(names []string, next http.Handler) http.Handler {
	origins := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			// net/http also waits for the body of a request that is refused. Setting the deadline
			// fails only when the connection is closed.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(callPatience))
		}
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if name := hostOf(r); !knownHost(names, name) {
			http.Error(w, fmt.Sprintf("The console does not answer requests for the host name %q. If that is its name, add it to millrace.console.hosts.", name),
				http.StatusMisdirectedRequest)
			return
		}
		checked := *r
		if r.URL.Path != "/" {
			checked.Method = http.MethodPost // the library checks only methods that write
		}
		if origins.Check(&checked) != nil {
			http.Error(w, "The console refuses requests from other origins. A proxy must pass on the header Host.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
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
		name != "" && slices.ContainsFunc(names, func(known string) bool { return strings.EqualFold(known, name) })
}

// hostNames returns the names under which browsers may reach the console.
func hostNames(cfg *config.Config) []string {
	machine, _ := os.Hostname() // the name is empty after an error
	names := []string{machine, cfg.Admin().Host}
	for _, l := range slices.Concat(cfg.Listeners(), cfg.AdvertisedListeners()) {
		names = append(names, l.Host)
	}
	for _, name := range cfg.List("millrace.console.hosts") {
		names = append(names, hostOf(&http.Request{Host: name})) // without a port
	}
	return names
}
