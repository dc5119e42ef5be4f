// Package problem has the errors of operations. Each has a kind, a code and a remedy, so a command
// can choose its exit code, and any caller can show it.
package problem

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/client"
)

// Kind says how an operation has ended.
type Kind uint8

// The kinds of errors.
const (
	Failed    Kind = iota
	Unhealthy      // a check has found a problem
	Timeout
	Denied // the user is not authenticated, or lacks a permission
)

// Error is an error with its remedy. It wraps no other error, so it causes no retry.
type Error struct {
	Kind    Kind
	Code    string // identifies the error in JSON
	Message string
	Remedy  string
}

// New returns an error. The remedy may be empty.
func New(kind Kind, code, message, remedy string) *Error {
	return &Error{Kind: kind, Code: code, Message: message, Remedy: remedy}
}

func (e *Error) Error() string { return e.Message }

// ErrorCode returns e.Code.
func (e *Error) ErrorCode() string { return e.Code }

// Coded is an error whose cause is named, such as an *Error or a *client.Error.
type Coded interface {
	error
	ErrorCode() string
}

// HasCode reports whether an operation or a query has named the cause of an error.
func HasCode(err error) bool { return errors.As(err, new(Coded)) }

// Explain converts any error. Of joined errors, the first one with a code counts.
func Explain(err error) *Error {
	if first, ok := errors.AsType[Coded](err); ok {
		err = first
	}
	if known, ok := errors.AsType[*Error](err); ok {
		return known
	}
	e, kind := client.Classify(err), Failed
	if e.Denied() {
		kind = Denied
	} else if e.Kind == client.Timeout {
		kind = Timeout
	}
	return New(kind, e.Code, e.Message, Remedy(e))
}

// IsDenial reports whether further permissions would end an error.
func IsDenial(err error) bool { return err != nil && Explain(err).Kind == Denied }

// WithRemedy returns an error with a further remedy.
func WithRemedy(err error, remedy string) *Error {
	e := *Explain(err)
	e.Remedy = strings.TrimPrefix(e.Remedy+"; "+remedy, "; ")
	return &e
}

// NoVerdict returns the error of an operation that cannot tell something, or nil if all gaps are
// nil. It is a denial if permissions would close all gaps.
func NoVerdict(unknown string, gaps ...error) error {
	e := New(Denied, "incomplete", "", "")
	var reasons []string
	for _, gap := range gaps {
		if gap == nil {
			continue
		}
		why := Explain(gap)
		e.Remedy = cmp.Or(e.Remedy, why.Remedy)
		if why.Kind != Denied {
			e.Kind = Failed
		}
		if !slices.Contains(reasons, why.Message) {
			reasons = append(reasons, why.Message)
		}
	}
	if reasons == nil {
		return nil
	}
	e.Message = unknown + ": " + strings.Join(reasons, "; ")
	return e
}
