package brokertest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// Registry sends requests to a schema registry. A request is a method and a path, such as
// "GET /subjects".
type Registry struct {
	T      testing.TB
	URL    string
	Client *http.Client // nil: the default one
	Header http.Header  // headers of each request; Host may be among them
}

// Call returns the body of the response, and its error_code, or else the status 200. An error that is
// not JSON with the right status is an error of the call.
func (r Registry) Call(request, body string) (code int, response string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit)
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	q, err := http.NewRequestWithContext(ctx, method, r.URL+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	if r.Header != nil {
		q.Header, q.Host = r.Header, cmp.Or(r.Header.Get("Host"), q.Host)
	}
	got, err := cmp.Or(r.Client, http.DefaultClient).Do(q)
	if err != nil {
		return 0, "", err
	}
	defer got.Body.Close()
	text, err := io.ReadAll(got.Body)
	if err != nil || got.StatusCode == http.StatusOK {
		return got.StatusCode, string(text), err
	}
	var refusal struct {
		Code int `json:"error_code"`
	}
	if json.Unmarshal(text, &refusal) != nil || !strings.HasPrefix(fmt.Sprint(refusal.Code), fmt.Sprint(got.StatusCode)) {
		err = fmt.Errorf("the status %d has the body %.300s", got.StatusCode, text)
	}
	return refusal.Code, string(text), err
}

// Try returns an error unless the response has the code and all the texts.
func (r Registry) Try(code int, request, body string, texts ...string) error {
	got, response, err := r.Call(request, body)
	for _, text := range texts {
		if err == nil && !strings.Contains(response, text) {
			err = fmt.Errorf("the response lacks %s", text)
		}
	}
	if err != nil || got != code {
		return fmt.Errorf("%s: expected %d, got %d %.500s (%v)", request, code, got, response, err)
	}
	return nil
}

// Want is like Try, and an error ends the test.
func (r Registry) Want(code int, request, body string, texts ...string) {
	r.T.Helper()
	if err := r.Try(code, request, body, texts...); err != nil {
		r.T.Fatal(err)
	}
}

// Register registers AvroBody(name) in a subject, and returns its id.
func (r Registry) Register(subject, name string) (id int, err error) {
	code, response, err := r.Call("POST /subjects/"+subject+"/versions", AvroBody(name))
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("%s: %s", subject, response)
	}
	var version struct{ ID int }
	if err == nil {
		err = json.Unmarshal([]byte(response), &version)
	}
	return version.ID, err
}

// AvroBody returns the body of a request with an empty Avro record of this name.
func AvroBody(name string) string {
	return fmt.Sprintf(`{"schema":"{\"type\":\"record\",\"name\":\"%s\",\"fields\":[]}"}`, name)
}
