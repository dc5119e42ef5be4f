package ops

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/ops/problem"
)

// checkReachable finds brokers that clients cannot reach at their advertised address.
func checkReachable(s *Snapshot) Result {
	var reached, failed []string
	for _, n := range s.Nodes {
		if n.Unreachable != nil {
			failed = append(failed, fmt.Sprintf("broker %d advertises %s: %s", n.ID, n.Address(), shortReason(n.Unreachable)))
		} else if n.Up {
			reached = append(reached, n.Address())
		}
	}
	r := Result{Check: OfReachable, Passed: strings.Join(reached, ", ")}
	if ids := s.Unreachable(); ids != nil {
		r.add(Finding{
			Severity: Failing,
			Text:     countAndList(ids, "broker", "cannot be reached"),
			Remedy:   "set advertised.listeners of that broker to an address that clients can reach",
			Detail:   strings.Join(failed, "; "),
			Headline: oneOrCount(ids, "broker", "does not respond", "do not respond"),
		})
	}
	return r
}

// shortReason says why a broker has not responded.
func shortReason(err error) string {
	var dial *net.OpError
	switch {
	case errors.As(err, &dial) && dial.Op == "dial":
		return client.DialReason(dial)
	case errors.Is(err, context.DeadlineExceeded):
		return "no response"
	}
	return err.Error()
}

func checkUnlisted(s *Snapshot) Result {
	r := Result{Check: OfUnlisted}
	if len(s.Unlisted) > 0 {
		e := problem.Explain(client.LacksListener(s.Unlisted...))
		r.add(Finding{
			Severity: Failing,
			Text:     countAndList(s.Unlisted, "broker", "without the listener to which this command is connected"),
			Remedy:   e.Remedy,
			Detail:   e.Message,
		})
	}
	return r
}

// checkFenced finds only a degradation, because the checks of the partitions fail if clients are
// affected.
func checkFenced(s *Snapshot) Result {
	r := Result{Check: OfFenced, Passed: "none", Gaps: []error{s.Gaps.Metadata}}
	if ids := s.Fenced(); ids != nil {
		r.add(Finding{
			Severity: Degraded,
			Text:     countAndList(ids, "broker", "fenced"),
			Remedy:   fmt.Sprintf("start the broker, or check its network if it runs; if it is gone for good, run millrace cluster decommission %d", ids[0]),
			Detail:   "the controller gets no heartbeats from broker " + text.JoinNumbers(ids),
			Headline: oneOrCount(ids, "broker", "is down", "are down"),
		})
	}
	return r
}

// checkMetadata finds only a weakness, because a busy broker may lag for some seconds.
func checkMetadata(s *Snapshot) Result {
	r := Result{Check: OfMetadata}
	if len(s.Outdated) > 0 {
		r.add(Finding{
			Severity: Weak,
			Text:     fmt.Sprintf("broker %s responds with outdated metadata", text.JoinNumbers(s.Outdated)),
			Remedy:   "if that lasts, check the disk of the broker and its connection to the controller",
		})
	}
	return r
}

// checkListeners finds brokers that cannot use the listeners which were set at run time.
func checkListeners(s *Snapshot) Result {
	r := Result{Check: OfListeners}
	for _, n := range s.Reported {
		if n.ListenerFailure != "" {
			detail := fmt.Sprintf("not in force on broker %d: %s", n.ID, n.ListenerFailure)
			r.add(Finding{Severity: Failing, Text: "the changed listeners are " + detail, Remedy: config.ListenersRemedy(int(n.ID)), Detail: detail})
		}
	}
	return r
}

func checkKeytabs(s *Snapshot) Result {
	r := Result{Check: OfKeytabs}
	for _, n := range s.Reported {
		if len(n.FailedKeytabs) > 0 {
			r.add(Finding{
				Severity: Failing,
				Text:     fmt.Sprintf("broker %d cannot use the keytab of %s", n.ID, strings.Join(n.FailedKeytabs, ", ")),
				Remedy:   "put a valid keytab in place before the next start; the log of the broker has the reason",
			})
		}
	}
	return r
}
