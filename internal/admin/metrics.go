package admin

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
)

// metrics responds to scrapes.
//
// One response is gathered at a time, and completely before any of it is sent. So a slow reader
// delays only its own response. Options.Series limits the size of a response.
//
// Prometheus' package expfmt encodes the response. Its package client_golang is only the reference
// of the tests: linked into the binary, it makes each start 7 % slower.
type metrics struct {
	server *Server

	mu     sync.Mutex // one scrape at a time
	scrape scrape
}

func (m *metrics) serve(w http.ResponseWriter, r *http.Request)       { m.respond(w, r, false) }
func (m *metrics) serveDetail(w http.ResponseWriter, r *http.Request) { m.respond(w, r, true) }

func (m *metrics) respond(w http.ResponseWriter, r *http.Request, detail bool) {
	if m.server.view.Load() == nil {
		respond(w, http.StatusServiceUnavailable, m.server.unready())
		return
	}
	body := m.body(w.Header(), r, detail)
	setWriteTime(w, writeTime) // the request may have waited for another one
	_, _ = w.Write(body)       // the client may have gone
}

// body returns the response in the format and encoding that the request accepts, and sets its
// headers.
func (m *metrics) body(header http.Header, r *http.Request, detail bool) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	families := m.gather(detail)
	if wanted := r.URL.Query()["name[]"]; len(wanted) > 0 {
		families = slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return !slices.Contains(wanted, f.GetName()) })
	}
	format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
	header.Set("Content-Type", string(format))
	header["Vary"] = []string{"Accept", "Accept-Encoding"}
	var body bytes.Buffer
	if !prefersGzip(r.Header) {
		m.encode(expfmt.NewEncoder(&body, format), families)
		return body.Bytes()
	}
	header.Set("Content-Encoding", "gzip")
	packer := packers.Get().(*gzip.Writer)
	defer packers.Put(packer)
	packer.Reset(&body)
	m.encode(expfmt.NewEncoder(packer, format), families)
	_ = packer.Close() // a bytes.Buffer does not fail
	return body.Bytes()
}

// packers lends the megabyte of tables that gzip needs. Between rare scrapes the garbage collector
// frees it.
var packers = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

func (m *metrics) gather(detail bool) []*dto.MetricFamily {
	if m.scrape.log == nil {
		m.scrape.begin(m.server.options)
	}
	m.scrape.view = *m.server.view.Load()
	out := sink{}
	m.scrape.collect(&out, detail)
	goRuntime(&out)
	process(&out)
	families, err := out.sorted()
	m.warn(err)
	return families
}

func (m *metrics) encode(to expfmt.Encoder, families []*dto.MetricFamily) {
	for _, f := range families {
		m.warn(to.Encode(f))
	}
}

// warn logs an error, if there is one. One wrong series must not hide the others.
func (m *metrics) warn(err error) {
	if err != nil {
		m.server.options.Log.Warn("some metrics are missing", "err", err)
	}
}

// prefersGzip reports whether Accept-Encoding gives gzip more weight than plain text.
func prefersGzip(h http.Header) bool {
	weights := map[string]float64{}
	for entry := range strings.SplitSeq(strings.Join(h.Values("Accept-Encoding"), ","), ",") {
		name, parameters, _ := mime.ParseMediaType(entry)
		weights[name], _ = strconv.ParseFloat(cmp.Or(parameters["q"], "1"), 64) // an invalid weight is 0
	}
	plain, named := weights["identity"]
	if !named {
		plain = weights["*"]
	}
	return weights["gzip"] > plain
}
