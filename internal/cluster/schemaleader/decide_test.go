package schemaleader

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/types"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
)

// The tests with logs and links are in the package broker.

// hooked is a type of schema whose parser calls a func, and then fails.
type hooked func(text string)

func (hooked) Name() string { return "AVRO" }

func (h hooked) Parse(text string, _ []format.Import, _ format.ParseOptions) (format.Schema, error) {
	h(text)
	return nil, errors.New("no schema")
}

// withParser returns a func that decides requests on an empty state.
func withParser(parse hooked) func(op schemas.Op, schema string) (outcome, error) {
	r := New(Options{Image: meta.Empty, Log: slog.New(slog.DiscardHandler), MaxBytes: 1 << 20})
	r.parser = schemas.NewParser(func(string) (format.Type, bool) { return parse, true }, 0)
	return func(op schemas.Op, schema string) (outcome, error) {
		return r.decideInTurn(context.Background(), schemas.NewState(), acl.Caller{}, &schemas.Request{Op: op, Subject: "s", Body: []byte(`{"schema":"` + schema + `"}`)})
	}
}

func TestLongChecksDelayNoLookUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parsing, release := make(chan string, 10), make(chan struct{})
		defer close(release)
		decide := withParser(func(text string) {
			select {
			case parsing <- text:
			case <-release: // an invalid schema is parsed a second time, without validation
			}
			<-release
		})
		for range cap(parsing) {
			go func() { _, _ = decide(schemas.Check, "slow") }()
		}
		synctest.Wait()
		if len(parsing) != checksAtOnce {
			t.Errorf("%d checks run at once", len(parsing))
		}
		for _, op := range []schemas.Op{schemas.LookUp, schemas.GetByID, schemas.GetVersion} {
			if o, err := decide(op, "other"); err != nil || o.Status != http.StatusNotFound {
				t.Errorf("operation %d: %s, %v", op, o.Body, err)
			}
		}
	})
}

// parsesAs is a type of schema whose parser calls a func, and then parses Avro.
type parsesAs struct{ hooked }

func (p parsesAs) Parse(text string, imports []format.Import, o format.ParseOptions) (format.Schema, error) {
	p.hooked(text)
	avro, _ := types.Named("AVRO")
	return avro.Parse(text, imports, o)
}

func registration(subject, schema string) *schemas.Request {
	return &schemas.Request{Op: schemas.Register, Subject: subject, Body: fmt.Appendf(nil, `{"schema":%q}`, schema)}
}

// withStored returns a registry whose subject s has the schema "int". Parsing "long" blocks until
// the test ends, and is counted.
func withStored(t *testing.T) (*Registry, *schemas.State, *atomic.Int32) {
	release, blocked := make(chan struct{}), new(atomic.Int32)
	t.Cleanup(func() { close(release) })
	r, state := New(Options{Image: meta.Empty, Log: slog.New(slog.DiscardHandler), MaxBytes: 1 << 20}), schemas.NewState()
	r.parser = schemas.NewParser(func(string) (format.Type, bool) {
		return parsesAs{func(text string) {
			if strings.HasPrefix(text, `"long"`) {
				blocked.Add(1)
				<-release
			}
		}}, true
	}, 0)
	stored := schemas.Record{Key: []byte(`{"keytype":"SCHEMA","subject":"s","version":1}`), Value: []byte(`{"id":7,"schema":"\"int\""}`)}
	if err := state.Apply(stored); err != nil {
		t.Fatal(err)
	}
	return r, state, blocked
}

func TestAStoredSchemaIsRegisteredDuringLongChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, state, blocked := withStored(t)
		large := strings.Repeat(" ", 200<<10)
		for range 10 {
			for _, q := range []*schemas.Request{registration("new", `"long"`), registration("s", `"long"`+large)} {
				go func() { _, _ = r.decideInTurn(context.Background(), state, acl.Caller{}, q) }()
			}
		}
		synctest.Wait()
		if blocked.Load() != checksAtOnce+largeAtOnce {
			t.Errorf("%d schemas are parsed at once", blocked.Load())
		}
		ctx, cancel := context.WithTimeout(t.Context(), respondWithin)
		defer cancel()
		for _, text := range []string{`"int"`, `{"type": "int"}`} {
			if o, err := r.decideInTurn(ctx, state, acl.Caller{}, registration("s", text)); err != nil || !strings.Contains(string(o.Body), `"id":7,`) {
				t.Errorf("%s: %s, %v", text, o.Body, err)
			}
		}
		// The end of a wait must not look like an invalid or an unknown schema.
		for _, op := range []schemas.Op{schemas.Register, schemas.LookUp, schemas.Check} {
			q := registration("s", `"int"`+large)
			q.Op, q.Verbose = op, true
			if o, err := r.decideInTurn(ctx, state, acl.Caller{}, q); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("operation %d with a large schema: %s, %v", op, o.Body, err)
			}
		}
	})
}

// Responses on a connection come in the order of the requests.
func TestOnlyNewSchemasAreForwardedWithTheChecks(t *testing.T) {
	r, state, _ := withStored(t)
	var connections []nodecall.Lane
	r.o.Call = func(_ int32, api nodecall.API, body []byte, done func([]byte, error)) {
		connections = append(connections, api.Lane)
		var m message
		_ = json.Unmarshal(body, &m) // an error leaves no request
		o, err := r.decideInTurn(t.Context(), state, m.Caller, m.Request)
		if errors.Is(err, schemas.ErrNotQuick) {
			o.Status = statusNotQuick
		}
		done(append(binary.BigEndian.AppendUint16(nil, uint16(o.Status)), o.Body...), nil)
	}
	for text, want := range map[string][]nodecall.Lane{`{"type": "int"}`: {nodecall.LaneSchemaLookUp}, `"double"`: {nodecall.LaneSchemaLookUp, nodecall.LaneSchemaChange}} {
		connections = nil
		if got, err := r.forward(t.Context(), 2, acl.Caller{}, registration("s", text)); got.Status != http.StatusOK || !slices.Equal(connections, want) {
			t.Errorf("%s on the connections %v: %d %s, %v", text, connections, got.Status, got.Body, err)
		}
	}
}

func TestAFullDiskIsNamedWithItsNode(t *testing.T) {
	if got := New(Options{NodeID: 3}).responseFor(engine.ErrDiskFull); !strings.Contains(string(got.Body), "disk of node 3 is full") {
		t.Errorf("%s", got.Body)
	}
}

func TestATieredTopicIsRefused(t *testing.T) {
	topic := &meta.Topic{Config: map[string]string{"remote.storage.enable": "true"}, Partitions: make([]meta.Partition, 1)}
	if err := checkReadable(topic); err == nil || !strings.Contains(err.Error(), "cleanup.policy=compact") {
		t.Errorf("%v", err)
	}
}

func TestAPanicOfAParserEndsOnlyItsRequest(t *testing.T) {
	decide := withParser(func(string) { panic("a bug") })
	for range checksAtOnce + 1 { // each returns its place
		var refusal *schemas.Error
		if _, err := decide(schemas.Register, "x"); !errors.As(err, &refusal) || refusal.Code != http.StatusInternalServerError {
			t.Errorf("%v", err)
		}
	}
}
