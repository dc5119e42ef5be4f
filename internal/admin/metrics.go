package admin

import (
	"bytes"
	"net/http"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// metrics answers scrapes. Its registries are made at the first scrape.
//
// One answer is gathered at a time, and completely before any of it is sent. So a slow reader
// delays only its own answer. Options.Series limits the size of an answer.
type metrics struct {
	server *Server

	mu       sync.Mutex // one scrape at a time
	byTopic  http.Handler
	detailed http.Handler
	scrape   scrape
}

func (m *metrics) serve(w http.ResponseWriter, r *http.Request)       { m.answer(w, r, false) }
func (m *metrics) serveDetail(w http.ResponseWriter, r *http.Request) { m.answer(w, r, true) }

func (m *metrics) answer(w http.ResponseWriter, r *http.Request, detail bool) {
	v := m.server.view.Load()
	if v == nil {
		respond(w, http.StatusServiceUnavailable, m.server.unready())
		return
	}
	whole := bufferedResponse{header: http.Header{}}
	m.mu.Lock()
	if m.byTopic == nil {
		m.scrape.begin(m.server.options)
		m.byTopic, m.detailed = m.handler(false), m.handler(true)
	}
	m.scrape.view = *v
	if detail {
		m.detailed.ServeHTTP(&whole, r)
	} else {
		m.byTopic.ServeHTTP(&whole, r)
	}
	m.mu.Unlock()
	setWriteTime(w, writeTime) // the request may have waited for another one
	whole.sendTo(w)
}

func (m *metrics) handler(detail bool) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		&collector{scrape: &m.scrape, detail: detail})
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorHandling: promhttp.ContinueOnError, // one wrong series must not hide the others
		ErrorLog:      gatherErrors{m.server.options.Log},
	})
}

// collector gives the series of the scrape to a registry.
type collector struct {
	scrape *scrape
	detail bool
}

// Describe describes no series, because they depend on the topics and groups.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

func (c *collector) Collect(to chan<- prometheus.Metric) { c.scrape.collect(to, c.detail) }

// bufferedResponse is an answer that has not been sent yet.
type bufferedResponse struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (h *bufferedResponse) Header() http.Header         { return h.header }
func (h *bufferedResponse) WriteHeader(status int)      { h.status = status }
func (h *bufferedResponse) Write(p []byte) (int, error) { return h.body.Write(p) }

func (h *bufferedResponse) sendTo(w http.ResponseWriter) {
	for name, values := range h.header {
		w.Header()[name] = values
	}
	if h.status != 0 {
		w.WriteHeader(h.status)
	}
	_, _ = w.Write(h.body.Bytes()) // the client may have gone
}
