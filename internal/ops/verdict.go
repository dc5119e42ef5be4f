package ops

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/ops/problem"
)

// checks has all checks of health, in the order in which a sentence names their findings. A new check
// is a function in this list, and a trace in testdata. `cluster health`, `doctor` and the console then
// show it.
var checks = []func(*Snapshot) Result{
	checkController, checkReachable, checkUnlisted, checkFenced, checkPaths, checkDemotions, checkVoters, checkMetadata, checkCordons, checkDisks,
	checkOffline, checkTruncations, checkDifferences, checkMinISR, checkInSync, checkListeners, checkKeytabs, checkClocks, checkConsumers,
	checkScrub, checkLimits, checkCapacity, checkLinks, checkCompaction, checkRebalances, checkInternalTopics,
}

// Severity says how much a finding matters.
type Severity uint8

// The severities, from the least to the worst.
const (
	Good     Severity = iota // no finding
	Weak                     // all works, but something deserves attention
	Degraded                 // clients are served, but a node or a replica is missing
	Failing                  // some requests fail, or records are at risk
)

var severityNames = [...]string{"good", "weak", "degraded", "failing"}

func (s Severity) String() string { return severityNames[s] }

// MarshalText gives a severity its name in JSON.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText is the reverse of MarshalText.
func (s *Severity) UnmarshalText(name []byte) error {
	at := slices.Index(severityNames[:], string(name))
	if at < 0 {
		return fmt.Errorf("%q is not a severity", name)
	}
	*s = Severity(at)
	return nil
}

// Finding is a problem or a weakness of a cluster.
type Finding struct {
	Check    string   `json:"check"` // set by Judge
	Severity Severity `json:"severity"`
	Text     string   `json:"text"`
	Remedy   string   `json:"remedy"`
	// Detail may replace Text beside the name of the check, and Headline may replace it in the
	// sentence of the console. Both are optional.
	Detail   string `json:"-"`
	Headline string `json:"-"`

	hint string // if set, Verdict.Err gives it in place of its general advice
	// remedyInNote adds the remedy to the note of a weakness.
	remedyInNote bool
}

// Result is the outcome of one check.
type Result struct {
	Check    string
	Findings []Finding
	// Passed describes the state without findings. A check without this text is shown only with
	// findings or gaps.
	Passed string
	// Skipped is the reason why the check was not possible. It alone does not prevent a verdict.
	Skipped string
	// Gaps has the parts that the check needs and has not seen. Its entries may be nil. With a gap
	// the cluster does not count as healthy.
	Gaps []error
	// Caveat names something that the check has not seen, and that could only show a weakness.
	Caveat string
}

func (r *Result) add(f Finding) { r.Findings = append(r.Findings, f) }

// Severity returns that of the worst finding.
func (r *Result) Severity() (worst Severity) {
	for _, f := range r.Findings {
		worst = max(worst, f.Severity)
	}
	return worst
}

// Verdict has the results of all checks.
type Verdict struct {
	Results []Result
}

// Judge runs all checks.
func (s *Snapshot) Judge() *Verdict {
	v := new(Verdict)
	for _, check := range checks {
		v.Results = append(v.Results, check(s))
	}
	v.Results = append(v.Results, checkBuckets(s)...)
	for _, r := range v.Results {
		for i := range r.Findings {
			r.Findings[i].Check = r.Check
		}
	}
	return v
}

// Severity returns that of the worst finding.
func (v *Verdict) Severity() (worst Severity) {
	for _, r := range v.Results {
		worst = max(worst, r.Severity())
	}
	return worst
}

// Findings returns the findings of all checks.
func (v *Verdict) Findings() (all []Finding) {
	for _, r := range v.Results {
		all = append(all, r.Findings...)
	}
	return all
}

// Notes returns the weaknesses and the caveats.
func (v *Verdict) Notes() (notes []string) {
	for _, r := range v.Results {
		for _, f := range r.Findings {
			switch {
			case f.Severity == Weak && f.remedyInNote:
				notes = append(notes, f.Text+"; "+f.Remedy)
			case f.Severity == Weak:
				notes = append(notes, f.Text)
			}
		}
		if r.Caveat != "" {
			notes = append(notes, r.Caveat)
		}
	}
	return notes
}

// Gaps returns the gaps of all checks, each message once.
func (v *Verdict) Gaps() (gaps []error) {
	seen := map[string]bool{}
	for _, r := range v.Results {
		for _, gap := range r.Gaps {
			if gap != nil && !seen[problem.Explain(gap).Message] {
				seen[problem.Explain(gap).Message] = true
				gaps = append(gaps, gap)
			}
		}
	}
	return gaps
}

// Unchecked returns the messages of the gaps.
func (v *Verdict) Unchecked() (messages []string) {
	for _, gap := range v.Gaps() {
		messages = append(messages, problem.Explain(gap).Message)
	}
	return messages
}

// Healthy reports whether the checks have seen everything, and have found at most weaknesses.
func (v *Verdict) Healthy() bool { return v.Severity() <= Weak && len(v.Gaps()) == 0 }

// Sentence names the problems on one line, or else the gaps. It is empty for a healthy cluster.
func (v *Verdict) Sentence() string {
	var texts []string
	for _, f := range v.Findings() {
		if f.Severity > Weak {
			texts = append(texts, f.Text)
		}
	}
	problems, unchecked := strings.Join(texts, ", "), strings.Join(v.Unchecked(), "; ")
	switch {
	case problems != "" && slices.ContainsFunc(v.Gaps(), problem.IsDenial): // the problems explain other gaps
		return problems + "; there may be more, because " + unchecked
	case problems == "" && unchecked != "":
		return "unknown: " + unchecked
	}
	return problems
}

const doctorRemedy = "run millrace doctor --only cluster to find the cause"

// Err returns nil for a healthy cluster, and otherwise an error with its problems or its gaps.
func (v *Verdict) Err() error {
	if v.Severity() <= Weak {
		return problem.NoVerdict("the health of the cluster is unknown", v.Gaps()...)
	}
	remedy, partitions := doctorRemedy, ""
	for _, f := range slices.Backward(v.Findings()) {
		if f.hint != "" {
			remedy = f.hint
		}
		switch f.Check {
		case OfController:
			remedy = "a majority of the voters must run and reach each other; see the logs of the voters"
		case OfUnlisted, OfClocks, OfLimits:
			remedy = f.Remedy
		case OfOffline, OfMinISR, OfInSync:
			partitions = "; millrace cluster partitions --offline --under-min-isr --under-replicated lists the partitions"
		}
	}
	return problem.New(problem.Unhealthy, "unhealthy", v.Sentence(), remedy+partitions)
}

// The names of the checks. They appear in the output of the commands.
const (
	OfController = "controller"
	OfReachable  = "advertised listeners"
	OfUnlisted   = "missing listener"
	OfFenced     = "fenced brokers"
	OfVoters     = "voters"
	OfMetadata   = "current metadata"
	OfCordons    = "placement"
	OfDisks      = "log directories"
	OfOffline    = "offline partitions"
	OfMinISR     = "min.insync.replicas"
	OfInSync     = "replicas in sync"
	OfListeners  = "changed listeners"
	OfClocks     = "clocks"
	OfKeytabs    = "keytabs"
	OfConsumers  = "slow consumers"
)

// oneOrCount names one thing, or counts several: "broker 2 is down", "2 brokers are down".
func oneOrCount[T any](things []T, noun, singular, plural string) string {
	if len(things) == 1 {
		return fmt.Sprintf("%s %v %s", noun, things[0], singular)
	}
	return text.Counted(len(things), noun) + " " + plural
}

// countAndList counts and lists nodes: "2 brokers fenced (1,3)".
func countAndList(ids []int32, noun, state string) string {
	return fmt.Sprintf("%s %s (%s)", text.Counted(len(ids), noun), state, text.JoinNumbers(ids))
}
