// Package doctor examines a host and a cluster in depth. It shows the checks of package ops, and adds
// advice on settings, and measurements that take time or need further permissions.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Check is one line of an examination.
type Check struct {
	Name   string `json:"name"`
	Status Status `json:"status"`
	Found  string `json:"found"`
	Fix    string `json:"fix,omitempty"` // the remedy, if the status is not ok
}

// Status is the result of a Check.
type Status string

// The results of a check.
const (
	OK   Status = "ok"
	Warn Status = "warn" // works, but not well or not for long
	Fail Status = "fail"
	Skip Status = "skip" // the check was not possible
)

// statuses has the status for each severity.
var statuses = [...]Status{ops.Good: OK, ops.Weak: Warn, ops.Degraded: Warn, ops.Failing: Fail}

// unless turns the result ok into skip if the check has not seen everything.
func (c Check) unless(gaps ...error) Check {
	if gap := cmp.Or(gaps...); gap != nil && c.Status == OK {
		return Check{c.Name, Skip, problem.Explain(gap).Message, ""}
	}
	return c
}

// checkOf puts the result of a check of health on one line. Found is empty if it has nothing to say.
func checkOf(r ops.Result) Check {
	const shown = 5
	var texts, remedies []string
	for _, f := range r.Findings[:min(shown, len(r.Findings))] {
		texts = append(texts, cmp.Or(f.Detail, f.Text))
		remedies = append(remedies, f.Remedy)
	}
	if more := len(r.Findings) - shown; more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	switch {
	case texts != nil:
		return Check{r.Check, statuses[r.Severity()], strings.Join(texts, "; "), strings.Join(slices.Compact(remedies), "; ")}
	case r.Skipped != "" || r.Caveat != "":
		return Check{r.Check, Skip, cmp.Or(r.Skipped, r.Caveat), ""}
	}
	return Check{r.Check, OK, r.Passed, ""}.unless(r.Gaps...)
}

// Options says how a cluster is examined.
type Options struct {
	Seeds []string // the addresses that the user has named
	// Connect returns a further client. If it is set, a record is written to a temporary topic and
	// read again.
	Connect func(context.Context, ...kgo.Opt) (*kgo.Client, error)
	Report  func(Check) // gets each check when it is done
}

// examination is one run of Cluster.
type examination struct {
	Options
	cl      *client.Cluster
	pending []ops.Result // results of the checks of health that are not reported yet
	gaps    []error
}

// Cluster examines a cluster. It returns what the checks that could fail have not seen.
func Cluster(ctx context.Context, cl *client.Cluster, o Options) (gaps []error) {
	m, err := cl.MetadataWithInternal(ctx)
	begin := time.Now()
	err = errors.Join(err, cl.Raw.Ping(ctx)) // the client may have cached the metadata
	took := since(begin)
	if err != nil {
		o.Report(Check{"broker", Fail, problem.Explain(err).Message, "see the log of the broker"})
		return nil
	}
	o.Report(Check{"broker", OK,
		fmt.Sprintf("%s responds in %s: cluster %s, %s", strings.Join(o.Seeds, ","), took, m.Cluster, text.Counted(len(m.Brokers), "broker")), ""})
	e := &examination{Options: o, cl: cl}
	s, err := ops.Read(ctx, cl)
	if err != nil {
		e.reportUnless(Check{Name: "partitions", Status: OK}, client.Gap("the partitions", err))
		return e.gaps
	}
	verdict := s.Judge()
	e.pending, e.gaps = verdict.Results, verdict.Gaps()
	e.examineMembers(ctx, s, m)
	watched, unread, idleErr := idleGroups(ctx, cl, nil) // the groups are checked again after the other checks
	first := time.Now()
	e.examineBrokers(ctx, s, m)
	e.examineRecords(ctx, s)
	o.Report(growing(ctx, cl, watched, idleErr, first).unless(s.Gaps.Topics, unread))
	return e.gaps
}

func (e *examination) examineMembers(ctx context.Context, s *ops.Snapshot, m kadm.Metadata) {
	e.reportOr(e.take(ops.OfController), controllerInMetadata(m))
	e.reportHealth(ops.OfFenced, ops.OfVoters)
	e.reportOr(e.take(ops.OfCordons), spreadCheck(s).unless(s.Gaps.Topics, s.Gaps.Disks))
	e.Report(throttleCheck(ctx, e.cl, s).unless(s.Gaps.Topics))
	e.take(ops.OfInternalTopics) // discarded, because the next check repeats it and also counts cordons
	e.Report(internalTopicsCheck(ctx, e.cl, s))
	e.reportHealth(ops.OfUnlisted)
}

func (e *examination) examineBrokers(ctx context.Context, s *ops.Snapshot, m kadm.Metadata) {
	e.Report(e.take(ops.OfReachable).unlessLoopback(s, e.Seeds))
	e.reportHealth(ops.OfListeners, ops.OfKeytabs, ops.OfLimits)
	e.Report(apiCheck(ctx, e.cl))
	if c, found := oldClientsCheck(s.Reported); found {
		e.Report(c)
	}
	settings := readBrokerSettings(ctx, e.cl, m.Brokers)
	e.Report(settings.check("auto.create.topics.enable", "true", "automatic topics",
		"a typing error in a name creates a topic", "set auto.create.topics.enable=false in server.properties, and use millrace topic create"))
	e.Report(settings.check("unclean.leader.election.enable", "true", "unclean elections",
		"a replica without the latest records can become leader, and these records are lost", "set unclean.leader.election.enable=false"))
	if c := settings.check(config.Rescue, "true", "rescue mode",
		"stored quotas, connection limits and security settings are not in force", "restart without "+config.Rescue); c.Status == Warn {
		e.Report(c)
	}
}

func (e *examination) examineRecords(ctx context.Context, s *ops.Snapshot) {
	e.reportHealth(ops.OfOffline, ops.OfInSync, ops.OfMinISR, ops.OfDisks)
	for _, c := range brokerFsyncChecks(ctx, e.cl) {
		e.Report(c)
	}
	e.Report(replicationCheck(s).unless(s.Gaps.Topics))
	if c, found := allButOneCheck(ctx, e.cl, s); found {
		e.Report(c)
	}
	consumers := e.take(ops.OfConsumers)
	for len(e.pending) > 0 { // a check needs no place of its own
		e.reportHealth(e.pending[0].Check)
	}
	transactions, gap := transactionCheck(ctx, e.cl)
	if gap == nil && len(s.Outdated) > 0 {
		gap = e.cl.OutdatedGap(ctx)
	}
	e.reportUnless(transactions, s.Gaps.Topics, gap)
	if consumers.Found != "" {
		e.Report(consumers)
	}
	if e.Connect == nil {
		e.Report(quorumClock(ctx, e.cl))
		return
	}
	for _, c := range roundTripCheck(ctx, e.cl, e.Connect) {
		e.Report(c)
	}
}

// take removes the result of a check of health from the pending ones.
func (e *examination) take(name string) Check {
	at := slices.IndexFunc(e.pending, func(r ops.Result) bool { return r.Check == name })
	c := checkOf(e.pending[at])
	e.pending = slices.Delete(e.pending, at, at+1)
	return c
}

// reportHealth reports the checks of health with these names that have something to say.
func (e *examination) reportHealth(names ...string) {
	for _, name := range names {
		if c := e.take(name); c.Found != "" {
			e.Report(c)
		}
	}
}

// reportOr reports a check, or another one if the first has nothing to say.
func (e *examination) reportOr(c, otherwise Check) {
	if c.Found == "" {
		c = otherwise
	}
	e.Report(c)
}

// reportUnless reports a check that could fail, and that has not seen everything if there is a gap.
func (e *examination) reportUnless(c Check, gaps ...error) {
	if cmp.Or(gaps...) != nil {
		e.gaps = append(e.gaps, gaps...)
	}
	e.Report(c.unless(gaps...))
}

func since(begin time.Time) string { return text.Duration(time.Since(begin)) }
