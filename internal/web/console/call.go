package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/web"
)

const (
	callPatience = 15 * time.Second // longest time of a call; the admin listener allows 20 s
	askPatience  = 5 * time.Second  // longest time for which a request to a broker is repeated
	largestBody  = 2 << 20          // bytes
)

// call is one request of the page.
type call struct {
	console *Console
	session *session
	cluster *client.Cluster // client with the rights of the user
	ctx     context.Context // ends when the browser cancels the request
	w       http.ResponseWriter
	r       *http.Request
	links   *links        // set once a scan is long; fetches then use them
	waited  time.Duration // time spent waiting for downloads from the bucket
}

// asUser returns a route that needs a session.
func (c *Console) asUser(handle func(*call) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s, err := c.sessionOf(r)
		if err != nil {
			Respond(w, nil, err, c.hint)
			return
		}
		raw, err := s.acquire(c)
		if err != nil {
			Respond(w, nil, err, c.hint)
			return
		}
		defer s.release()
		ctx, cancel := context.WithTimeout(r.Context(), callPatience)
		defer cancel()
		cluster := &client.Cluster{Client: kadm.NewClient(raw), Raw: raw, Timeout: askPatience}
		// A route that has written its own response returns neither a value nor an error.
		if value, err := handle(&call{console: c, session: s, cluster: cluster, ctx: ctx, w: w, r: r}); value != nil || err != nil {
			Respond(w, value, err, c.hint)
		}
	}
}

func (c *call) param(name string) string { return c.r.URL.Query().Get(name) }

func (c *call) body(into any) error { return ReadJSON(c.w, c.r, largestBody, into) }

// observe returns a report of the cluster, with the parts that the user may see.
func (c *call) observe(q observe.Query) *observe.Report {
	return c.console.view.Observe(c.ctx, q, c.session.user.Principal(), web.Peer(c.r))
}

// ReadJSON reads the body of a request, which must be JSON of at most limit bytes. A form of
// another web site cannot send that content type.
func ReadJSON(w http.ResponseWriter, r *http.Request, limit int64, into any) error {
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
		return invalid("the body must have the content type application/json")
	}
	var text bytes.Buffer
	_, err := text.ReadFrom(http.MaxBytesReader(w, r.Body, limit))
	if tooLarge := (*http.MaxBytesError)(nil); errors.As(err, &tooLarge) {
		return invalid("the request has more than %d KiB, which is the limit of the console; use the commands of millrace", limit>>10)
	}
	if err == nil {
		err = json.Unmarshal(text.Bytes(), into)
	}
	if err != nil {
		return invalid("the body is not valid: %v", err)
	}
	return nil
}

// Respond sends a value as JSON, or the error if there is one.
func Respond(w http.ResponseWriter, value any, err error, hint Hints) {
	var text []byte
	if err == nil {
		text, err = json.Marshal(value)
	}
	w.Header().Set("Content-Type", "application/json")
	if p := problemOf(err, hint); p != nil {
		text, _ = json.Marshal(p) // strings can always be encoded
		w.WriteHeader(p.status)
	}
	_, _ = w.Write(quoteLargeIntegers(text)) // the browser may have gone
}

// quoteLargeIntegers turns the integers in valid JSON that JavaScript would round into strings.
func quoteLargeIntegers(text []byte) []byte {
	const largestExact = 1<<53 - 1
	var out []byte
	copied := 0
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '"':
			for i++; text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case b == '-' || ('0' <= b && b <= '9'):
			end := len(text)
			if length := bytes.IndexAny(text[i:], ",]}"); length >= 0 {
				end = i + length
			}
			if end-i >= len("9007199254740992") {
				if n, err := strconv.ParseInt(string(text[i:end]), 10, 64); err == nil && (n > largestExact || n < -largestExact) {
					out = fmt.Appendf(append(out, text[copied:i]...), `"%d"`, n)
					copied = end
				}
			}
			i = end
		}
	}
	if out == nil {
		return text
	}
	return append(out, text[copied:]...)
}
