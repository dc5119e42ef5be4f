package schemas_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/schemas/types"
	"github.com/millrace/millrace/internal/testing/trace"
	"github.com/millrace/millrace/internal/web/schemaapi"
)

// registry is a state with its log.
type registry struct {
	t     testing.TB
	state *schemas.State
	env   schemas.Env
	log   []schemas.Record
	shown int // records that the command log has printed
}

func newRegistry(t testing.TB) *registry {
	return &registry{t: t, state: schemas.NewState(),
		env: schemas.Env{Parser: schemas.NewParser(types.Named, 1<<20), MaxBytes: 256 << 20, Expired: func() error { return nil }}}
}

// call sends a line "METHOD URL [BODY] [<- SCHEMA]". The schema becomes a field of the body.
func (r *registry) call(line string) (code int, response string) {
	r.t.Helper()
	line, schema, hasSchema := strings.Cut(line, " <- ")
	words := append(strings.SplitN(line, " ", 3), "")
	body := words[2]
	if hasSchema {
		fields := map[string]any{}
		r.must(json.Unmarshal([]byte(cmp.Or(body, "{}")), &fields))
		fields["schema"] = schema
		text, err := json.Marshal(fields)
		r.must(err)
		body = string(text)
	}
	u, err := url.ParseRequestURI(words[1])
	r.must(err)
	q, constant, refusal := schemaapi.Route(words[0], u)
	if refusal == nil && q == nil {
		return 200, constant
	}
	if refusal == nil {
		q.Body = []byte(body)
		text, records, err := schemas.Decide(r.state, q, &r.env)
		for _, record := range records {
			r.must(r.apply(record))
		}
		if !errors.As(err, &refusal) {
			r.must(err)
			return 200, string(text)
		}
	}
	return refusal.Code, refusal.Message
}

// want fails the test unless a request gets a code and a text.
func (r *registry) want(code int, line, text string) {
	r.t.Helper()
	if got, response := r.call(line); got != code || !strings.Contains(response, text) {
		r.t.Fatalf("%.200s: got %d %.300s, want %d %s", line, got, response, code, text)
	}
}

func (r *registry) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *registry) apply(record schemas.Record) error {
	r.log = append(r.log, record)
	return r.state.Apply(record)
}

// compact keeps the last record of each key unless it is a tombstone, and replays the rest.
func (r *registry) compact() {
	old := r.log
	r.state, r.log = schemas.NewState(), nil
	for i, record := range old {
		if record.Value != nil && !slices.ContainsFunc(old[i+1:], func(later schemas.Record) bool { return string(later.Key) == string(record.Key) }) {
			_ = r.apply(record) // the trace has shown the error before
		}
	}
	r.shown = len(r.log)
}

var guidField = regexp.MustCompile(`"guid":"[^"]*",`)

// run runs one command of a trace:
//
//	METHOD URL ...      a request, see call; the output lacks GUIDs unless the URL ends with ?guid
//	record KEY [VALUE]  a record of another writer
//	log                 prints the records since the last such command
//	compact             compacts the log and restarts
func (r *registry) run(line string) (out string) {
	switch words := strings.SplitN(line, " ", 3); words[0] {
	case "record":
		record := schemas.Record{Key: []byte(words[1])}
		if len(words) > 2 {
			record.Value = []byte(words[2])
		}
		err := r.apply(record)
		r.shown = len(r.log)
		if err != nil {
			return fmt.Sprintln("skipped:", err)
		}
	case "log":
		for ; r.shown < len(r.log); r.shown++ {
			record := r.log[r.shown]
			out += fmt.Sprintf("  %s %s", record.Key, cmp.Or(string(record.Value), "null"))
			for _, h := range record.Headers {
				out += fmt.Sprintf(" %s=%s", h.Key, h.Value)
			}
			out += "\n"
		}
	case "compact":
		r.compact()
	default:
		code, response := r.call(line)
		if !strings.HasSuffix(words[1], "?guid") {
			response = guidField.ReplaceAllString(response, "")
		}
		return fmt.Sprintln(code, strings.ReplaceAll(response, "\n", `\n`))
	}
	return out
}

func TestTraces(t *testing.T) {
	trace.Run(t, func(t *testing.T) trace.Block {
		r := newRegistry(t)
		return func(lines []string) (out string) {
			for _, line := range lines {
				out += r.run(line)
			}
			return out
		}
	})
}
