package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// deadlines records the limit for reading a request.
type deadlines struct {
	http.ResponseWriter
	read time.Time
}

func (d *deadlines) SetReadDeadline(at time.Time) error {
	d.read = at
	return nil
}

func TestBodyOfARefusedRequestHasADeadline(t *testing.T) {
	w := &deadlines{ResponseWriter: httptest.NewRecorder()}
	Guard{Refuse: http.Error}.Protect(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/send", strings.NewReader("{}")))
	if w.read.IsZero() {
		t.Error("a client that never sends its body would keep its connection")
	}
}
