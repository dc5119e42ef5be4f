package console

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
)

// page calls the console of a real broker, as one browser does.
type page struct {
	t       *testing.T
	node    *broker.Node
	console *Console
	cookies []*http.Cookie
	alter   func(*http.Request) // changes each request, or nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, settings ...string) page {
	t.Helper()
	cfg, err := config.Load("", append([]string{"listeners=PLAINTEXT://127.0.0.1:0", "millrace.durability=os", "offsets.topic.num.partitions=1",
		"transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0"}, settings...))
	check(t, err)
	node, err := broker.Start(broker.Options{Config: cfg, DataDir: t.TempDir()})
	check(t, err)
	t.Cleanup(node.Kill)
	c := New(node.View(), cfg, "test", func(e *client.Error) string { return "the hint for " + e.Code })
	t.Cleanup(c.Close)
	return page{t: t, node: node, console: c}
}

func (p page) with(alter func(*http.Request)) page {
	p.alter = alter
	return p
}

func (p page) client(options ...kgo.Opt) *kgo.Client {
	p.t.Helper()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(p.node.Addrs()[p.console.login().Listener].String()))...)
	check(p.t, err)
	p.t.Cleanup(cl.Close)
	return cl
}

// do sends a GET, or with a body a POST. A route without a slash is one of the API.
func (p page) do(route string, body any) *httptest.ResponseRecorder {
	if !strings.HasPrefix(route, "/") {
		route = "/console/api/" + route
	}
	r := httptest.NewRequest(http.MethodGet, "http://127.0.0.1:9644"+route, nil)
	if body != nil {
		text, err := json.Marshal(body)
		check(p.t, err)
		r = httptest.NewRequest(http.MethodPost, r.URL.String(), bytes.NewReader(text))
		r.Header.Set("Content-Type", "application/json")
	}
	r.RemoteAddr = "127.0.0.1:50000"
	for _, c := range p.cookies {
		r.AddCookie(c)
	}
	if p.alter != nil {
		p.alter(r)
	}
	w := httptest.NewRecorder()
	p.console.ServeHTTP(w, r)
	return w
}

// expect returns the body of a response that has a status and contains a text.
func (p page) expect(status int, text, route string, body any) string {
	p.t.Helper()
	w := p.do(route, body)
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		p.t.Fatalf("%s: status %d, %.600s; expected %d with %q", route, w.Code, w.Body, status, text)
	}
	return w.Body.String()
}

func ask[T any](p page, route string, body any) (answer T) {
	p.t.Helper()
	check(p.t, json.Unmarshal([]byte(p.expect(http.StatusOK, "", route, body)), &answer))
	return answer
}

type object = map[string]any
