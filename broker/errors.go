package broker

import (
	"errors"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// refusal is an error code with a message for users.
type refusal struct {
	code wire.Code
	text string
}

func (r *refusal) Error() string { return r.text }
func (r *refusal) Unwrap() error { return r.code }

// errTransactional is not retriable, so that a transactional client fails at once and reports the
// message.
var errTransactional error = &refusal{wire.InvalidRequest, "This broker does not support transactions yet."}

// codeOf converts an error of a partition or its log to the error code for the client. Errors of
// the controller go through member.Refusal, and the coordinators choose their own codes.
func codeOf(err error) wire.Code {
	if err == nil {
		return wire.None
	}
	if code, ok := errors.AsType[wire.Code](err); ok {
		return code
	}
	if check, ok := errors.AsType[*record.CheckError](err); ok {
		return wire.Code(check.Code)
	}
	var corrupt *segment.CorruptError
	switch {
	// Clients retry after KAFKA_STORAGE_ERROR and end with a time-out that names no cause.
	case errors.Is(err, replica.ErrDamaged):
		return wire.UnknownServerError
	case errors.Is(err, vfs.ErrCaseCollision):
		return wire.InvalidTopicException
	case errors.Is(err, engine.ErrOffline), errors.Is(err, engine.ErrDiskFull), errors.As(err, &corrupt):
		return wire.KafkaStorageError
	case errors.Is(err, engine.ErrClosed): // the topic was deleted after the look-up
		return wire.UnknownTopicOrPartition
	case errors.Is(err, engine.ErrWait): // only if the request did not wait
		return wire.NotLeaderOrFollower
	}
	return wire.KafkaStorageError // the remaining errors come from the operating system
}

// readCodeOf is codeOf for a request that only reads. Damage gets the code that Fetch uses, because
// the response has no message that could explain UNKNOWN_SERVER_ERROR.
func readCodeOf(err error) wire.Code {
	if errors.Is(err, replica.ErrDamaged) {
		return wire.CorruptMessage
	}
	return codeOf(err)
}

// messageOf returns the message for users beside an error code, or "" if the code is sufficient.
func messageOf(err error) string {
	var check *record.CheckError
	var r *refusal
	var readOnly *replica.ReadOnlyError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &r):
		return r.text
	case errors.As(err, &check):
		return check.Reason
	case errors.As(err, &readOnly):
		return readOnly.Error()
	case errors.Is(err, engine.ErrCopiedTransaction):
		return "A cluster link has copied a transaction with this producer id, which is still open. Repeat `millrace link failover` to abort it."
	case errors.Is(err, engine.ErrTooManyOpen):
		return "Too many partitions of the broker are in use at the same time. Raise its limit of open files (ulimit -n) and vm.max_map_count."
	case errors.Is(err, engine.ErrTooManyProducers):
		return "Too many new producers have written to this partition or its log directory within five minutes. " +
			"Reuse producers, or set enable.idempotence=false for short-lived ones."
	case errors.Is(err, engine.ErrDiskFull):
		if r, ok := errors.AsType[*engine.RefusalError](err); ok {
			return "The broker cannot use the files of the partition, because " + r.Cause + ": " + r.Remedy + "."
		}
		return "The disk of the log directory is full, except for the space that is reserved for other files."
	case errors.Is(err, replica.ErrDamaged):
		return "The partition is damaged on its broker's disk, and no other replica can take over. There, millrace log verify shows the damage."
	case errors.Is(err, engine.ErrOffline):
		return "The log directory is offline after an I/O error."
	}
	return ""
}

func isWait(err error) bool   { return errors.Is(err, engine.ErrWait) }
func isRemote(err error) bool { return errors.Is(err, replica.ErrRemote) }
func isCold(err error) bool   { return errors.Is(err, segment.ErrCold) }

// controllerError returns the error code and the message of a response for an error of the
// controller.
func controllerError(err error) (wire.Code, wire.NullString) {
	if err == nil {
		return wire.None, wire.NullString{}
	}
	code, message := member.Refusal(err)
	return code, wire.Str(message)
}
