package fuzz

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/client/schemareg"
)

// anyID is a registry in which each id and each GUID has a schema. Its last digit chooses the type.
type anyID struct{}

func (anyID) RoundTrip(r *http.Request) (*http.Response, error) {
	kinds := [][2]string{
		{"AVRO", `"string"`},
		{"PROTOBUF", `syntax = "proto3"; message A { int32 n = 1; message B { string s = 1; } } message C {}`},
		{"JSON", `true`},
	}
	kind := kinds[int(r.URL.Path[len(r.URL.Path)-1])%len(kinds)]
	body := fmt.Sprintf(`{"schemaType":%q,"schema":%q}`, kind[0], kind[1])
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

// SchemaFraming decodes any bytes as a key or a value that names its schema in a prefix or in a
// header. An empty header stands for none.
func SchemaFraming(t T, data, header []byte) {
	defer budget(t, len(data)+len(header), schemaBudget)()
	registry, err := schemareg.New(schemareg.Options{URLs: []string{"http://registry.invalid"}, Transport: anyID{}, Timeout: time.Hour})
	must(t, err)
	e := schemareg.Encoded{Data: append([]byte{}, data...), Header: append([]byte(nil), header...)}
	first, err := registry.Decode(context.Background(), nil, e)
	if !bytes.Equal(e.Data, data) || !bytes.Equal(e.Header, header) {
		t.Fatalf("decoding has changed the record to %q with the header %q", e.Data, e.Header)
	}
	if e.NamesSchema() == errors.Is(err, schemareg.ErrNoSchema) {
		t.Fatalf("NamesSchema is %t, and Decode returns %v", e.NamesSchema(), err)
	}
	if err != nil {
		return
	}
	if !json.Valid(first.JSON) {
		t.Fatalf("the JSON %q is invalid", first.JSON)
	}
	e, err = first.Schema.Encode(first.JSON, "")
	if first.OtherMessage || (err != nil && strings.Contains(err.Error(), "limit")) {
		return // the JSON does not name its message
	}
	must(t, err)
	second, err := registry.Decode(context.Background(), nil, e)
	must(t, err)
	if second.Schema.ID != first.Schema.ID || !bytes.Equal(second.JSON, first.JSON) {
		t.Fatalf("%s of %s becomes %s of %s", first.JSON, first.Schema.ID, second.JSON, second.Schema.ID)
	}
}
