package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Kind is the cause of an Error. A caller chooses its exit code, HTTP status or remedy by it.
type Kind uint8

// The kinds of errors.
const (
	Other Kind = iota
	Timeout
	Unreachable      // a broker cannot be reached at its advertised address
	NotAuthenticated // a broker has refused the login
	NotAuthorized    // a broker has refused an operation
	Hidden           // a result is incomplete, because the user may not describe all of it
	Unsupported      // the brokers do not have an API
	NoReports        // the brokers do not have the request of package observe
	NoCoordinator    // a coordinator is not available, or is loading
	UnlistedTxns     // transactions are missing in a list, because their coordinator is missing
	UndecidedTxns    // open transactions cannot be judged, because a coordinator is missing
	UnknownTopic
	UnknownPartition
	UnknownGroup
	UnknownBroker
	BrokerDown    // the broker is registered, but does not run
	NoListener    // a broker lacks the listener through which the client is connected
	NoRegistry    // the cluster announces no schema registry
	RegistryDown  // a schema registry cannot be reached, or has failed
	RegistryLogin // a schema registry has refused the login, or needs one
	UnknownSubject
	UnknownSchema // an unknown schema, or an unknown version of a subject
)

// Error is an error with a known cause. It wraps no other error, so it causes no retry.
type Error struct {
	Kind    Kind
	Code    string // identifies the error in JSON
	Message string
	// An unknown topic, group or subject has its name, and the names of those that exist.
	Name     string
	Existing []string
}

// NewError returns an error with a formatted message.
func NewError(kind Kind, code, format string, args ...any) *Error {
	return &Error{Kind: kind, Code: code, Message: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Message }

// ErrorCode returns e.Code.
func (e *Error) ErrorCode() string { return e.Code }

// Denied reports whether the user is not authenticated, or lacks a permission.
func (e *Error) Denied() bool {
	return e.Kind == NotAuthenticated || e.Kind == NotAuthorized || e.Kind == Hidden || e.Kind == RegistryLogin
}

// WithMessage returns a copy of the error with another message.
func (e *Error) WithMessage(format string, args ...any) *Error {
	changed := *e
	changed.Message = fmt.Sprintf(format, args...)
	return &changed
}

// Classify finds the cause of an error of a query, of the client library or of the network. The
// error must not be nil.
func Classify(err error) *Error {
	var known *Error
	var shards *kadm.ShardErrors
	var dial *net.OpError
	var timeout interface{ Timeout() bool }
	var kafka *kerr.Error
	var closed *kgo.ErrFirstReadEOF
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &shards) && len(shards.Errs) > 0:
		one := shards.Errs[0] // the other errors are usually the same
		e := Classify(one.Err)
		if one.Broker.NodeID >= 0 && shards.Name != "" {
			return e.WithMessage("broker %d (%s:%d): %s", one.Broker.NodeID, one.Broker.Host, one.Broker.Port, e.Message)
		}
		return e
	case errors.Is(err, context.Canceled):
		return NewError(Other, "interrupted", "interrupted")
	case errors.As(err, &dial) && dial.Op == "dial":
		return NewError(Unreachable, "unreachable", "a broker cannot be reached at its advertised address: %s", DialReason(dial))
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return NewError(Timeout, "timeout", "timed out: %v", err)
	case errors.As(err, &closed): // the client's own text suspects only TLS or SASL
		return NewError(Other, "failed", "a broker closed the connection before it responded, so the request may have taken effect; "+
			"the broker may be stopping or stalled (see millrace cluster health), or its listener may need TLS or SASL")
	}
	e := &Error{Code: "failed", Message: err.Error()}
	if errors.As(err, &kafka) {
		e.Code = strings.ToLower(kafka.Message)
	}
	switch {
	case kafka == kerr.SaslAuthenticationFailed:
		e.Kind = NotAuthenticated
	case strings.HasSuffix(e.Code, "_authorization_failed"):
		e.Kind = NotAuthorized
	case IsUnsupported(err):
		return NewError(Unsupported, "unsupported_version", "the broker does not support an API that this command needs")
	case kafka == kerr.CoordinatorNotAvailable, kafka == kerr.CoordinatorLoadInProgress:
		e.Kind = NoCoordinator
	}
	return e
}

// Is reports whether an error has this kind.
func Is(err error, kind Kind) bool { return err != nil && Classify(err).Kind == kind }

// IsDenial reports whether an error is due to a missing permission.
func IsDenial(err error) bool { return err != nil && Classify(err).Denied() }

// IsUnsupported reports whether the brokers do not have an API, or only older versions of it.
func IsUnsupported(err error) bool {
	// The client has no exported error for this.
	return err != nil && (errors.Is(err, kerr.UnsupportedVersion) || strings.Contains(err.Error(), "broker is too old"))
}

// DialReason returns a short reason for a connection that failed.
func DialReason(err *net.OpError) string {
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns) && errors.Is(err, context.DeadlineExceeded): // a new attempt after the deadline fails in its look-up
		return "no response from " + dns.Name
	case errors.As(err, &dns) && dns.IsTimeout:
		return dns.Name + ": the name server does not respond"
	case errors.As(err, &dns):
		return dns.Name + ": unknown host"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "no process listens on " + err.Addr.String()
	case err.Timeout():
		return "no response from " + err.Addr.String()
	}
	return err.Error()
}

// codeError is an error code with the broker's own message.
type codeError struct {
	code    error
	message string
}

func (e *codeError) Error() string { return KafkaError(e.code, e.message) }

func (e *codeError) Unwrap() error { return e.code }

// CodeError returns the error of a response, or nil for the code 0.
func CodeError(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err == nil || message == nil {
		return err
	}
	return &codeError{err, *message}
}

// OrEmpty returns an optional string of a response, or "" if it is null.
func OrEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

// KafkaError returns Kafka's name of an error with the message of the broker.
func KafkaError(err error, message string) string {
	if err == nil {
		return ""
	}
	var known *kerr.Error
	if !errors.As(err, &known) {
		return err.Error()
	}
	return known.Message + ": " + cmp.Or(message, known.Description)
}
