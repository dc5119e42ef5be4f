package cli

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/client"
)

// Exit codes. A process that was ended by a signal exits with 128 plus the number of the signal:
// 130 after Ctrl-C.
const (
	ExitOK        = 0
	ExitFailed    = 1 // the operation failed
	ExitUsage     = 2 // wrong flags, arguments or configuration
	ExitUnhealthy = 3 // a check failed
	// The result of a benchmark is not valid: the generator was the bottleneck, or the machine was
	// disturbed.
	ExitUnsound = 4
	ExitDamaged = 4 // files are damaged
	ExitTimeout = 5
	ExitDenied  = 6 // not authenticated, or not authorized
)

// Failure is an error with its exit code and its texts for the user.
type Failure struct {
	Exit    int
	Code    string // identifies the error in JSON
	Message string
	Hint    string // the remedy
}

// NewFailure returns a failure. The hint may be empty.
func NewFailure(exit int, code, message, hint string) *Failure {
	return &Failure{Exit: exit, Code: code, Message: message, Hint: hint}
}

func (f *Failure) Error() string { return f.Message }

// ErrorCode returns f.Code.
func (f *Failure) ErrorCode() string { return f.Code }

// AllFailures returns an error with one line for each failure, or nil if there is none.
func AllFailures(failed []string) error {
	if len(failed) == 0 {
		return nil
	}
	f := NewFailure(ExitFailed, "failed", strings.Join(failed, "\n          "), "")
	return f.DeniedIfAll(failed)
}

// denialLine matches a line such as "orders: TOPIC_AUTHORIZATION_FAILED: ...". The rows of a result
// keep their errors as text.
var denialLine = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(^|: )[A-Z_]+_AUTHORIZATION_FAILED: `)
})

// DeniedIfAll gives the failure the exit code and the hint of a denial, if each line reports one.
func (f *Failure) DeniedIfAll(lines []string) *Failure {
	if !slices.ContainsFunc(lines, func(line string) bool { return !denialLine().MatchString(line) }) {
		f.Exit, f.Hint = ExitDenied, Hint(&client.Error{Kind: client.NotAuthorized})
	}
	return f
}

// Usage converts an error to a failure with ExitUsage. A Failure is returned unchanged.
func Usage(c *cobra.Command, err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	return NewFailure(ExitUsage, "usage", err.Error(), "see "+c.CommandPath()+" --help")
}

// ReportError prints the error as text or JSON, and returns the exit code.
func ReportError(c *cobra.Command, args []string, err error) int {
	if err == nil {
		return ExitOK
	}
	if readerGone(err) || errors.Is(err, context.Canceled) {
		return ExitFailed // for the second error, the user has ended the command
	}
	f := Explain(err)
	if wantsJSON(c, args) {
		printFailureJSON(os.Stderr, f)
		return f.Exit
	}
	Tell("millrace: %s", Visible([]byte(f.Message)))
	if f.Hint != "" {
		Tell("hint: %s", Visible([]byte(f.Hint)))
	}
	return f.Exit
}

// readerGone reports whether the reader of the output has ended. A broken connection to a broker
// has the same error number, but no file.
func readerGone(err error) bool {
	var file *fs.PathError
	return errors.As(err, &file) && errors.Is(file, syscall.EPIPE)
}

func printFailureJSON(w io.Writer, f *Failure) {
	var document struct {
		Error struct {
			Code    string `json:"code"`
			Message string `json:"message"`
			Hint    string `json:"hint,omitempty"`
		} `json:"error"`
	}
	document.Error.Code = f.Code
	document.Error.Message = f.Message
	document.Error.Hint = f.Hint
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(document) // an error on stderr cannot be reported anywhere
}

// wantsJSON reports whether the user has asked for JSON. It also works if the flags could not be
// parsed, or the command does not exist.
func wantsJSON(c *cobra.Command, args []string) bool {
	if f := c.Flags().Lookup("json"); f != nil && f.Value.String() == "true" {
		return true
	}
	f := c.Flags().Lookup("output")
	if f == nil && !c.HasSubCommands() {
		return false // this command uses -o for another purpose
	}
	if f != nil && f.Changed {
		return f.Value.String() == "json"
	}
	for i, arg := range args {
		switch arg {
		case "-o", "--output":
			if i+1 < len(args) && args[i+1] == "json" {
				return true
			}
		case "-ojson", "-o=json", "--output=json":
			return true
		}
	}
	return (f != nil && f.Value.String() == "json") || os.Getenv("MILLRACE_OUTPUT") == "json"
}
