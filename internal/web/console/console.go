// Package console is the web console of a broker: a page, and the JSON routes that it calls.
//
// The console is a Kafka client of its own cluster, which logs in as the user of the page. So the
// brokers check each call as they check any other client, and any node shows the whole cluster.
// Rates, latency and slow requests come from broker.View.Observe, for the same principal.
//
// The page is in the directory page, and is embedded as it is. It polls while it is visible. Until the
// first request the console has no goroutine, no connection and no table.
package console

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"sync"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/web"
)

// Console is the console of one node.
type Console struct {
	view    broker.View
	config  *config.Config
	version string
	hint    Hints
	access  func() access // the result follows the listeners
	handler func() http.Handler

	sessions sessions
	// A slot is taken while records are read, or a search runs.
	reading, searching slots
}

// New returns the console of a node that serves clients. version is that of the program.
func New(view broker.View, cfg *config.Config, version string, hint Hints) *Console {
	c := &Console{view: view, config: cfg, version: version, hint: hint, reading: make(slots, 2), searching: make(slots, 1)}
	c.sessions.anonymous.user = new(web.User)
	c.access = web.FollowListeners(cfg, func() (a access) {
		a.login, a.off = decideAccess(view, cfg)
		return a
	})
	routes := sync.OnceValue(c.routes)
	c.handler = web.FollowListeners(cfg, func() http.Handler {
		c.sessions.anonymous.disconnect() // its client has the addresses of the old listeners
		return Guard(web.HostNames(cfg, cfg.Admin().Host, cfg.List("millrace.console.hosts")), routes())
	})
	return c
}

// Off returns the reason why the console is off, with the remedy. It returns "" if it is on.
func (c *Console) Off() string { return c.access().off }

// Serves reports whether a request belongs to the console. Clients that do not ask for HTML get the
// text of the admin listener at /.
func (c *Console) Serves(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, "/console/") || (r.URL.Path == "/" && strings.Contains(r.Header.Get("Accept"), "text/html"))
}

func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.handler().ServeHTTP(w, r) }

// Close ends all sessions.
func (c *Console) Close() { c.sessions.closeAll() }

func (c *Console) routes() http.Handler {
	mux, files := http.NewServeMux(), loadAssets()
	mux.Handle("GET /{$}", files)
	mux.Handle("GET /console/", files)
	mux.HandleFunc("GET /console/api/session", c.describeSession)
	mux.HandleFunc("POST /console/api/login", c.logIn)
	mux.HandleFunc("POST /console/api/logout", c.logOut)
	// Names are in queries and bodies, because proxies change paths. A GET changes nothing.
	for pattern, handle := range map[string]func(*call) (any, error){
		"GET overview":       (*call).overview,
		"GET topics":         (*call).topics,
		"POST topics":        (*call).createTopic,
		"GET topic":          (*call).topic,
		"GET settings":       (*call).settings,
		"POST settings":      (*call).changeSetting,
		"POST records":       (*call).records,
		"GET record":         (*call).record,
		"GET download":       (*call).download,
		"POST send":          (*call).send,
		"GET groups":         (*call).groups,
		"GET group":          (*call).group,
		"GET reset":          (*call).planReset,
		"POST reset":         (*call).applyReset,
		"GET latency":        (*call).latency,
		"GET clients":        (*call).clients,
		"GET events":         (*call).events,
		"GET transactions":   (*call).transactions,
		"GET access":         (*call).permissions,
		"GET subjects":       (*call).subjects,
		"GET subject":        (*call).subject,
		"GET topic-subjects": (*call).topicSubjects,
	} {
		mux.Handle(strings.Replace(pattern, " ", " /console/api/", 1), c.asUser(handle))
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a := c.access(); a.off != "" || a.login.NeedsTLS(r) {
			http.Error(w, cmp.Or(a.off, needsTLS), http.StatusForbidden)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// slots limits the number of calls that do something at the same time.
type slots chan struct{}

func (s slots) take(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s slots) release() { <-s }
