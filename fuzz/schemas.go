package fuzz

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/schemas/types"
	"github.com/millrace/millrace/internal/web/schemaapi"
)

// schemaLog is a schema registry with its log.
type schemaLog struct {
	t       T
	state   *schemas.State
	env     schemas.Env
	records []schemas.Record
}

func newSchemaLog(t T) *schemaLog {
	env := schemas.Env{Parser: schemas.NewParser(types.Named, 1<<20), MaxBytes: 1 << 20, Expired: func() error { return nil }}
	return &schemaLog{t: t, state: schemas.NewState(), env: env}
}

// decide returns the body of a successful response, or nil.
func (l *schemaLog) decide(q *schemas.Request) []byte {
	body, records, err := schemas.Decide(l.state, q, &l.env)
	if refusal := (*schemas.Error)(nil); errors.As(err, &refusal) {
		if r := refusal.Response(); !json.Valid(r.Body) || r.Status < 400 || r.Status > 499 || len(records) > 0 {
			l.t.Fatalf("%+v is refused with %d %q and %d records", q, r.Status, r.Body, len(records))
		}
		return nil
	}
	if err != nil || (!q.Bare && !json.Valid(body)) {
		l.t.Fatalf("%+v gets %q, %v", q, body, err)
	}
	for _, r := range records {
		if err := l.state.Apply(r); err != nil {
			l.t.Fatalf("the registry cannot read its record %q %q: %v", r.Key, r.Value, err)
		}
	}
	l.records = append(l.records, records...)
	return body
}

// compacted returns a registry that has replayed only the last record of each key, without tombstones.
func (l *schemaLog) compacted() *schemaLog {
	next := newSchemaLog(l.t)
	for i, r := range l.records {
		if r.Value != nil && !slices.ContainsFunc(l.records[i+1:], func(later schemas.Record) bool { return string(later.Key) == string(r.Key) }) {
			_ = next.state.Apply(r) // the first replay has skipped the same records
		}
	}
	return next
}

type schemaVersion struct {
	Subject, GUID string
	ID, Version   int32
	Deleted       bool
}

func (l *schemaLog) versions() (all []schemaVersion) {
	if err := json.Unmarshal(l.decide(&schemas.Request{Op: schemas.ListSchemas, Deleted: true}), &all); err != nil {
		l.t.Fatalf("the list of schemas: %v", err)
	}
	return all
}

// SchemaReplay replays any two records of _schemas. An empty value is a tombstone.
func SchemaReplay(t T, key, value, secondKey, secondValue []byte) {
	defer budget(t, 4*(len(key)+len(value)+len(secondKey)+len(secondValue)), 1<<20)()
	l := newSchemaLog(t)
	l.records = []schemas.Record{{Key: key, Value: append([]byte(nil), value...)}, {Key: secondKey, Value: append([]byte(nil), secondValue...)}}
	for _, r := range l.records {
		if before := l.state.Counts(); l.state.Apply(r) != nil && l.state.Counts() != before {
			t.Fatalf("the skipped record %q has had an effect", r.Key)
		}
	}
	for _, v := range l.versions() {
		if l.decide(&schemas.Request{Op: schemas.GetByID, ID: v.ID}) == nil {
			t.Fatalf("%+v is listed, but its id is not found", v)
		}
	}
	for _, v := range l.versions() {
		l.decide(&schemas.Request{Op: schemas.DeleteSubject, Subject: v.Subject})
		deleted := l.decide(&schemas.Request{Op: schemas.DeleteSubject, Subject: v.Subject, Permanent: true}) != nil
		if deleted && slices.ContainsFunc(l.compacted().versions(), func(o schemaVersion) bool { return o.Subject == v.Subject && o.Version == v.Version }) {
			t.Fatalf("%+v returns after its delete", v)
		}
	}
}

// SchemaRequests sends requests to a registry. Each line has a method, a URL and a body.
func SchemaRequests(t T, requests string) {
	l := newSchemaLog(t)
	guids := map[int32]string{}
	lines := strings.SplitN(requests, "\n", 33)
	for _, line := range lines[:min(len(lines), 32)] {
		method, rest, _ := strings.Cut(line, " ")
		target, body, _ := strings.Cut(rest, " ")
		u, err := url.ParseRequestURI(target)
		if err != nil {
			continue
		}
		q, _, refusal := schemaapi.Route(method, u)
		if refusal != nil && !json.Valid(refusal.Response().Body) {
			t.Fatalf("%q is refused with %q", line, refusal.Response().Body)
		}
		if q == nil || refusal != nil {
			continue
		}
		q.Body = []byte(body)
		end := budget(t, len(requests), 64<<20)
		l.decide(q)
		end()
		if q.Op == schemas.SetMode {
			guids = nil // an import may give any id that is free
		}
		for _, v := range l.versions() {
			if known, given := guids[v.ID]; given && known != v.GUID {
				t.Fatalf("the id %d has had the schemas %s and %s", v.ID, known, v.GUID)
			} else if guids != nil {
				guids[v.ID] = v.GUID
			}
		}
	}
	describe := func(l *schemaLog) string {
		highest, _ := l.state.HighestID()
		return fmt.Sprint(highest, l.versions(), string(l.decide(&schemas.Request{Op: schemas.GetConfig})))
	}
	if before, after := describe(l), describe(l.compacted()); before != after {
		t.Fatalf("compaction changes the registry from %s to %s", before, after)
	}
}
