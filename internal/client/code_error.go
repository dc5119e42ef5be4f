package client

import (
	"github.com/twmb/franz-go/pkg/kerr"
)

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
