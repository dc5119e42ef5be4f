package cli

import (
	"errors"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/problem"
)

// remedied is an error of a package below the commands that has its own hint.
type remedied interface {
	problem.Coded
	Remedy() string
}

// HasCode reports whether a command or a query has named the cause of an error.
func HasCode(err error) bool { return problem.HasCode(err) }

// exitCodes has the exit code for each kind of error.
var exitCodes = [...]int{problem.Failed: ExitFailed, problem.Unhealthy: ExitUnhealthy, problem.Timeout: ExitTimeout, problem.Denied: ExitDenied}

// Explain converts an error to a failure.
func Explain(err error) *Failure {
	// In joined errors, the first one with a code counts.
	if first, ok := errors.AsType[problem.Coded](err); ok {
		err = first
	}
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	if r, ok := errors.AsType[remedied](err); ok && r.ErrorCode() == "usage" {
		return NewFailure(ExitUsage, r.ErrorCode(), r.Error(), r.Remedy())
	} else if ok {
		return NewFailure(ExitFailed, r.ErrorCode(), r.Error(), r.Remedy())
	}
	e := problem.Explain(err)
	return NewFailure(exitCodes[e.Kind], e.Code, e.Message, e.Remedy)
}

// Hint returns the remedy for an error of the client, or "". The console shows it, too.
func Hint(e *client.Error) string { return problem.Remedy(e) }

// DidYouMean returns a hint with the most similar candidate, followed by otherwise.
func DidYouMean(name string, candidates []string, otherwise string) string {
	return text.DidYouMean(name, candidates, otherwise)
}

// GapsHelp describes NoVerdict in the help of a command that judges the whole cluster.
const GapsHelp = `The user must be allowed to describe the cluster, each topic, and the settings of each topic. Otherwise the command reports only the
problems that it sees, and exits with 6 if it sees none. It exits with 1 if it could not see something for another reason.`

// NoVerdict is problem.NoVerdict for gaps that may be failures of a command.
func NoVerdict(unknown string, gaps ...error) error {
	var explained []error
	for _, gap := range gaps {
		if gap == nil {
			continue
		}
		f, kind := Explain(gap), problem.Failed
		if f.Exit == ExitDenied {
			kind = problem.Denied
		}
		explained = append(explained, problem.New(kind, f.Code, f.Message, f.Hint))
	}
	if explained == nil {
		return nil
	}
	return Explain(problem.NoVerdict(unknown, explained...))
}
