package cli

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/client"
)

// coded is a *Failure or a *client.Error.
type coded interface {
	error
	ErrorCode() string
}

// remedied is an error of a package below the commands that has its own hint.
type remedied interface {
	coded
	Remedy() string
}

// HasCode reports whether a command or a query has named the cause of an error.
func HasCode(err error) bool { return errors.As(err, new(coded)) }

// Explain converts an error to a failure.
func Explain(err error) *Failure {
	// In joined errors, the first one with a code counts.
	if first, ok := errors.AsType[coded](err); ok {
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
	e, exit := client.Classify(err), ExitFailed
	if e.Denied() {
		exit = ExitDenied
	} else if e.Kind == client.Timeout {
		exit = ExitTimeout
	}
	return NewFailure(exit, e.Code, e.Message, Hint(e))
}

// Hint returns the remedy for an error of the client, or "". The console shows it, too.
func Hint(e *client.Error) string {
	return DidYouMean(e.Name, e.Existing, hints[e.Kind])
}

var hints = map[client.Kind]string{
	client.Unreachable:      "check advertised.listeners of the brokers; millrace doctor --only cluster shows the wrong one",
	client.NotAuthenticated: "check the user and the password",
	client.NotAuthorized:    "the log of the broker names the missing permission; millrace acl add adds it",
	client.Hidden: "use a super user, or allow the operations describe and describe-configs on the cluster and on the topic '*', " +
		"without an ACL that denies one",
	client.Unsupported: "millrace doctor --only cluster shows the missing APIs",
	client.NoReports:   "upgrade the cluster; millrace cluster info and millrace group lag work with every broker",
	client.NoCoordinator: "check that all partitions of __consumer_offsets have a leader, with millrace topic describe; " +
		"if the topic does not exist, offsets.topic.replication.factor may be larger than the number of brokers",
	client.UnlistedTxns:     "start its brokers",
	client.UndecidedTxns:    "start its brokers; their coordinator then ends the transactions",
	client.UnknownTopic:     "millrace topic list shows all topics",
	client.UnknownPartition: "the numbers begin at 0",
	client.UnknownGroup:     "millrace group list shows all groups",
	client.UnknownBroker:    "millrace cluster info shows all brokers",
	client.BrokerDown:       "millrace cluster health shows the problems",
	client.NoListener:       "add that listener to each broker, or use -b with the address of a listener that all brokers have",
	client.NoRegistry:       "name a registry with --registry URL, or start the brokers with millrace server --schemas",
	client.RegistryDown:     "check the address, and http or https; --registry URL names another registry, and --registry-ca FILE its certificate authority",
	client.RegistryLogin:    "use --registry-user, or check the password; the login for Kafka is sent only to a host of -b, with https or on loopback",
	client.UnknownSubject:   "millrace schema list shows all subjects, and millrace schema add adds one",
	client.UnknownSchema:    "millrace schema list SUBJECT shows the versions and their ids",
}

// GapsHelp describes NoVerdict in the help of a command that judges the whole cluster.
const GapsHelp = `The user must be allowed to describe the cluster, each topic, and the settings of each topic. Otherwise the command reports only the
problems that it sees, and exits with 6 if it sees none. It exits with 1 if it could not see something for another reason.`

// NoVerdict returns the failure of a command that cannot tell something, or nil if all gaps are
// nil. Its exit code is that of a denial if permissions would close all gaps.
func NoVerdict(unknown string, gaps ...error) error {
	f := NewFailure(ExitDenied, "incomplete", "", "")
	var reasons []string
	for _, gap := range gaps {
		if gap == nil {
			continue
		}
		why := Explain(gap)
		if f.Hint = cmp.Or(f.Hint, why.Hint); why.Exit != ExitDenied {
			f.Exit = ExitFailed
		}
		if !slices.Contains(reasons, why.Message) {
			reasons = append(reasons, why.Message)
		}
	}
	if reasons == nil {
		return nil
	}
	f.Message = unknown + ": " + strings.Join(reasons, "; ")
	return f
}
