package schemareg

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/testing/effort"
)

// registry is a transport that responds without a network.
type registry struct {
	respond  func(w http.ResponseWriter, r *http.Request)
	requests atomic.Int64
}

func (m *registry) RoundTrip(r *http.Request) (*http.Response, error) {
	m.requests.Add(1)
	w := httptest.NewRecorder()
	m.respond(w, r)
	return w.Result(), r.Context().Err()
}

func newClient(t *testing.T, respond func(http.ResponseWriter, *http.Request)) (*Client, *registry) {
	t.Helper()
	m := &registry{respond: respond}
	c, err := New(Options{URLs: []string{"http://registry.invalid"}, Transport: m, Timeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	return c, m
}

func refuse(w http.ResponseWriter, code int) {
	w.WriteHeader(code / 100)
	fmt.Fprintf(w, `{"error_code":%d,"message":"refused"}`, code)
}

// serve returns a registry with these bodies by path.
func serve(bodies map[string]string) func(http.ResponseWriter, *http.Request) {
	return func(w http.ResponseWriter, r *http.Request) {
		if body, ok := bodies[r.URL.EscapedPath()]; ok {
			io.WriteString(w, body)
		} else {
			refuse(w, codeNoSchema)
		}
	}
}

const (
	guid      = "00112233-4455-6677-8899-aabbccddeeff"
	guidBytes = "\x01\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99\xaa\xbb\xcc\xdd\xee\xff"
	proto     = `{"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message A { int32 a = 1; } message B { message C { int32 c = 1; } }"}`
)

var samples = map[string]string{
	"/schemas/ids/1":         `{"schema":"\"string\""}`,
	"/schemas/ids/2":         proto,
	"/schemas/guids/" + guid: proto,
	"/schemas/ids/3":         `{"schemaType":"JSON","schema":"{\"type\":\"object\"}"}`,
}

func TestRecordsHaveTheLayoutOfSerializers(t *testing.T) {
	c, _ := newClient(t, serve(samples))
	for _, want := range []struct{ choice, message, json, data, header string }{
		{"1", "", `"tea"`, "\x00\x00\x00\x00\x01\x06tea", ""},
		{"2", "", `{"a":1}`, "\x00\x00\x00\x00\x02\x00\x08\x01", ""},
		{"2", "B.C", `{"c":1}`, "\x00\x00\x00\x00\x02\x04\x02\x00\x08\x01", ""},
		{guid, "B.C", `{"c":1}`, "\x08\x01", guidBytes + "\x04\x02\x00"},
		{strings.ToUpper(guid), "B", `{}`, "", guidBytes + "\x02\x02"},
		{"3", "", `{"n":9007199254740993}`, "\x00\x00\x00\x00\x03" + `{"n":9007199254740993}`, ""},
	} {
		s, err := c.Choose(t.Context(), "s", want.choice)
		if err != nil {
			t.Fatal(err)
		}
		e, err := s.Encode([]byte(want.json), want.message)
		if err != nil || e.Data == nil || string(e.Data) != want.data || string(e.Header) != want.header {
			t.Errorf("%s is encoded as %q with the header %q: %v", want.json, e.Data, e.Header, err)
		}
		if d, err := c.Decode(t.Context(), nil, e); err != nil || string(d.JSON) != want.json || d.OtherMessage != (want.message != "") {
			t.Errorf("%s is decoded as %s: %v", want.json, d.JSON, err)
		}
	}
}

func TestBytesThatCannotBeDecoded(t *testing.T) {
	c, _ := newClient(t, serve(samples))
	for reason, e := range map[string]Encoded{
		"does not begin with the id": {Data: []byte("\x00\x00\x00\x00\x00\x00\x00\x2a")}, // a long
		"does not begin with":        {Data: []byte(guidBytes + "text")},
		"does not begin":             {Header: []byte(guidBytes)}, // a tombstone
		"neither an id nor a GUID":   {Data: []byte("\x00\x00\x00\x00\x01\x00"), Header: []byte(guidBytes[:9])},
		"schema 9 is not in":         {Data: []byte("\x00\x00\x00\x00\x09")},
		"does not match schema 1":    {Data: []byte("\x00\x00\x00\x00\x01\x08tea")},
	} {
		if _, err := c.Decode(t.Context(), nil, e); err == nil || !strings.Contains(err.Error(), reason) || IsUnavailable(err) {
			t.Errorf("%q: %v, want %q", e, err, reason)
		}
	}
}

// Whatever Decode accepts, Encode accepts, too.
func TestRandomBytes(t *testing.T) {
	c, _ := newClient(t, serve(samples))
	random, decoded := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0)), 0
	for range effort.Pick(20_000, 2_000_000) {
		tail := func(prefix string) []byte {
			b := []byte(prefix)
			for range random.IntN(5) {
				b = append(b, "\x00\x01\x02\x04\x08\x7f\x80\xff{}"[random.IntN(10)])
			}
			return b
		}
		e := Encoded{Data: tail("\x00\x00\x00\x00" + string(rune(1+random.IntN(3))))}
		if random.IntN(2) == 0 {
			e = Encoded{Data: tail(""), Header: tail(guidBytes[:1+16*random.IntN(2)])}
		}
		if d, err := c.Decode(t.Context(), nil, e); err == nil && !d.OtherMessage && d.Schema.Type != "JSON" {
			decoded++
			if _, err := d.Schema.Encode(d.JSON, ""); err != nil {
				t.Fatalf("%q is decoded as %s: %v", e, d.JSON, err)
			}
		}
	}
	if decoded == 0 {
		t.Error("no record was decoded")
	}
}

func record(name, field string, references ...string) string {
	var list []string
	for _, r := range references {
		list = append(list, fmt.Sprintf(`{"name":%q,"subject":"s/%s","version":1}`, r, r))
	}
	text := fmt.Sprintf(`{"type":"record","name":%q,"fields":[{"name":"f","type":%q}]}`, name, field)
	return fmt.Sprintf(`{"schema":%q,"references":[%s]}`, text, strings.Join(list, ","))
}

func TestReferences(t *testing.T) {
	bodies := serve(map[string]string{
		"/schemas/ids/1": record("A", "B", "B", "C"), "/subjects/s%2FB/versions/1": record("B", "C", "C"), "/subjects/s%2FC/versions/1": record("C", "int"),
		"/schemas/ids/2": record("A", "D", "D"), "/subjects/s%2FD/versions/1": record("D", "D", "D"),
		"/schemas/ids/3": record("A", "E", "E"),
	})
	c, m := newClient(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/subjects") && r.URL.Query().Get("deleted") != "true" {
			t.Errorf("%s would miss a soft-deleted version", r.URL)
		}
		bodies(w, r)
	})
	d, err := c.Decode(t.Context(), nil, Encoded{Data: []byte("\x00\x00\x00\x00\x01\x0e")})
	if string(d.JSON) != `{"f":{"f":{"f":7}}}` || m.requests.Load() != 3 {
		t.Errorf("%s after %d requests: %v", d.JSON, m.requests.Load(), err)
	}
	for id, reason := range map[int]string{2: "has a cycle", 3: `refers to version 1 of "s/E", which does not exist`} {
		if _, err := c.Schema(t.Context(), ID{Number: id}); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("schema %d: %v", id, err)
		}
	}
	var endless atomic.Int64
	c, _ = newClient(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, record("A", "int", fmt.Sprint("N", endless.Add(1))))
	})
	if _, err := c.Schema(t.Context(), ID{Number: 1}); err == nil || !strings.Contains(err.Error(), "more than 1000 references") {
		t.Errorf("an endless chain: %v", err)
	}
}

func TestTheCacheIsBounded(t *testing.T) {
	for _, size := range []int{10, 100 << 10} {
		c, m := newClient(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"schema":"{\"type\":\"int\",\"doc\":\"%s\"}"}`, strings.Repeat("x", size))
		})
		n := min(cachedSchemas, cachedBytes/size) + 20
		for i := range 2 * n {
			if _, err := c.Schema(t.Context(), ID{Number: 1 + i/2}); err != nil {
				t.Fatal(err)
			}
		}
		if kept := len(c.cache.entries); m.requests.Load() != int64(n) || kept > cachedSchemas || kept*size > cachedBytes || kept < n-22 {
			t.Errorf("%d schemas of %d bytes: %d requests, %d entries", n, size, m.requests.Load(), kept)
		}
	}
}

func TestFailuresAreRememberedBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		respond := serve(nil)
		c, m := newClient(t, func(w http.ResponseWriter, r *http.Request) { respond(w, r) })
		expect := func(id int, kind client.Kind, requests int64) {
			t.Helper()
			if _, err := c.Schema(t.Context(), ID{Number: id}); ((err != nil || kind != client.Other) && !client.Is(err, kind)) || m.requests.Load() != requests {
				t.Fatalf("schema %d after %d requests: %v", id, m.requests.Load(), err)
			}
		}
		expect(1, client.UnknownSchema, 1)
		respond = serve(samples)
		expect(1, client.UnknownSchema, 1)
		time.Sleep(failureLifetime)
		expect(1, client.Other, 2)

		// A registry that hangs is not asked for each further id, and known schemas still work.
		respond = func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
		expect(2, client.Timeout, 3)
		time.Sleep(failureLifetime)
		expect(3, client.Timeout, 3)
		expect(1, client.Other, 3)
		time.Sleep(outageFactor * c.timeout)

		// A caller that gives up leaves no trace.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Schema(ctx, ID{Number: 2}); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		respond = func(w http.ResponseWriter, _ *http.Request) { respond = serve(samples); refuse(w, codeNoLeader) }
		expect(2, client.Other, 6)
	})
}

func TestResponsesOfOtherServers(t *testing.T) {
	for reason, respond := range map[string]func(http.ResponseWriter, *http.Request){
		"more than 16 MiB":              func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, largestResponse+1)) },
		"not that of a schema registry": func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") },
		"404 Not Found":                 http.NotFound,
		"302 Found": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://other.invalid/", http.StatusFound)
		},
		"needs a valid login": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) },
	} {
		c, m := newClient(t, respond)
		if _, err := c.Subjects(t.Context()); !IsUnavailable(err) || !strings.Contains(err.Error(), reason) || m.requests.Load() != 1 {
			t.Errorf("%v after %d requests, want %q", err, m.requests.Load(), reason)
		}
	}
}

func TestDeepJSONIsNotIndented(t *testing.T) {
	deep := strings.Repeat("[", 5000) + strings.Repeat("]", 5000)
	if got := (Version{Text: deep}).Readable(); got != deep {
		t.Errorf("%d bytes have become %d", len(deep), len(got))
	}
	if got := (Version{Text: `["\"` + deep + `"]`}).Readable(); strings.Count(got, "\n") != 2 {
		t.Errorf("brackets in a string: %.40s", got)
	}
}

func TestAddressOfAnAnnouncedRegistry(t *testing.T) {
	for _, c := range [][3]string{
		{"off", "localhost", ""},
		{"127.0.0.1:8081", "localhost", "127.0.0.1:8081"},
		{"127.0.0.1:8081", "kafka.invalid", ""},
		{":8081", "kafka.invalid", "kafka.invalid:8081"},
		{"[::]:8081", "2001:db8::1", "[2001:db8::1]:8081"},
		{"192.0.2.1:8081", "kafka.invalid", "192.0.2.1:8081"},
	} {
		if got, _ := addressOf(c[0], c[1]); got != c[2] {
			t.Errorf("%s of the broker %s is reached at %q", c[0], c[1], got)
		}
	}
}

// Other registries accept these names, and their topic may have been moved in.
func TestASubjectThatNoURLNamesIsListed(t *testing.T) {
	c, _ := newClient(t, serve(map[string]string{"/subjects/a/versions/latest": `{"subject":"a","version":2,"id":3,"schema":"\"int\""}`}))
	got, err := c.Summaries(t.Context(), LatestOf(".", "..", "a"))
	if err != nil || len(got) != 3 || got[1].Subject != ".." || got[2].ID != 3 {
		t.Errorf("%+v, %v", got, err)
	}
}
