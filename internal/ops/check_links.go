package ops

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/observe"
)

// OfLinks is the name of the check of cluster links.
const OfLinks = "cluster links"

// checkLinks shows the first problems that the nodes report about their links. A cluster without
// links does not show this check.
func checkLinks(s *Snapshot) Result {
	const shown = 3
	const remedy = "millrace link status shows all problems of the links"
	r := Result{Check: OfLinks}
	if !slices.ContainsFunc(s.Reported, func(n observe.Node) bool { return len(n.Links) > 0 }) {
		return r
	}
	r.Gaps = []error{s.Gaps.Reports}
	r.Passed = "none has stopped or fallen behind"
	problems := (&observe.Report{Nodes: s.Reported}).LinkProblems()
	if more := len(problems) - shown; more > 0 {
		problems = append(problems[:shown], "the links have "+text.Counted(more, "further problem"))
	}
	for _, sentence := range problems {
		r.add(Finding{Severity: Degraded, Text: text.Printable(strings.TrimSuffix(sentence, ".")), Remedy: remedy, hint: remedy})
	}
	return r
}
