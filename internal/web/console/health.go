package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
)

// health says whether all is well.
type health struct {
	// Level is good, warn, bad, or unknown if no problem was found in an incomplete picture.
	Level    string `json:"level"`
	Sentence string `json:"sentence"`
}

// levels has the level for each severity.
var levels = [...]string{ops.Good: "good", ops.Weak: "warn", ops.Degraded: "warn", ops.Failing: "bad"}

// headlinesOfACheck limits the findings of one check in the sentence.
const headlinesOfACheck = 3

// healthOf puts a verdict into one sentence, with the weaknesses last. unseen has the parts that
// the snapshot lacks without knowing it.
func healthOf(s *ops.Snapshot, v *ops.Verdict, unseen []string) health {
	results := slices.Clone(v.Results)
	slices.SortStableFunc(results, func(a, b ops.Result) int {
		return cmp.Compare(min(b.Severity(), ops.Degraded), min(a.Severity(), ops.Degraded))
	})
	var headlines []string
	for _, r := range results {
		findings, more := firstOf(r.Findings, headlinesOfACheck)
		for _, f := range findings {
			headlines = append(headlines, cmp.Or(f.Headline, f.Text))
		}
		if more > 0 {
			headlines = append(headlines, fmt.Sprintf("and %d more", more))
		}
	}
	for _, gap := range v.Gaps() {
		if !errors.Is(gap, client.ErrClusterHidden) { // unseenIn names it
			unseen = append(unseen, gap.Error())
		}
	}
	h := health{levels[v.Severity()], "All is well: " + s.AllInSync("every partition has a leader") + "."}
	if sentence := strings.Join(slices.Compact(headlines), "; "); sentence != "" {
		first, size := utf8.DecodeRuneInString(sentence)
		h.Sentence = string(unicode.ToUpper(first)) + sentence[size:] + "."
	}
	return h.without(unseen)
}

// unseenIn names the parts of the cluster that the health does not cover.
func unseenIn(report *observe.Report, hidesTopics bool) (parts []string) {
	if hidesTopics {
		parts = append(parts, "topics that you may not describe")
	}
	if report.GroupsHidden {
		parts = append(parts, "groups that you may not describe")
	}
	if report.Restricted {
		parts = append(parts, "the disks, because you may not describe the cluster")
	}
	if report.GroupsMissing {
		parts = append(parts, "groups whose coordinator has not reported")
	}
	if report.Upgrading {
		parts = append(parts, "the disks and groups of the other nodes, until all run this release")
	}
	return parts
}

// without returns the health of a cluster of which some parts were not seen.
func (h health) without(unseen []string) health {
	if len(unseen) == 0 {
		return h
	}
	if h.Level == "good" {
		h = health{"unknown", "No problem was found."}
	}
	h.Sentence += " Not checked: " + strings.Join(unseen, "; ") + "."
	return h
}
