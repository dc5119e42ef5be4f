package console

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/millrace/millrace/internal/client"
)

// problem is an error as the page gets it.
type problem struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
	status  int    // HTTP status
}

func (p *problem) Error() string { return p.Message }

func invalid(format string, args ...any) error {
	return &problem{status: http.StatusBadRequest, Code: "usage", Message: fmt.Sprintf(format, args...)}
}

// conflict returns the problem of a call that the state of the cluster does not allow.
func conflict(code, message, hint string) error {
	return &problem{code, message, hint, http.StatusConflict}
}

// Hints returns the remedy for an error of a query, or "". The remedies name commands, so the
// program that runs the console provides them.
type Hints func(*client.Error) string

// problemOf returns nil without an error.
func problemOf(err error, hint Hints) *problem {
	if p, ok := errors.AsType[*problem](err); ok || err == nil {
		return p
	}
	e, status := client.Classify(err), http.StatusConflict
	if e.Denied() {
		status = http.StatusForbidden
	} else if e.Kind == client.Timeout {
		status = http.StatusGatewayTimeout
	}
	return &problem{e.Code, e.Message, hint(e), status}
}
