//go:build compat

package compat

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestDifferencesAreDocumented compares the items in docs/compatibility.md with the explanations.
// The page chooses their order and their headings.
func TestDifferencesAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../../docs/compatibility.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Differences from Kafka 4.4\n")
	var listed, explained []string
	for line := range strings.Lines(strings.ReplaceAll(section, "\n  ", " ")) {
		if item, isItem := strings.CutPrefix(line, "- "); isItem {
			listed = append(listed, strings.TrimSpace(item))
		}
	}
	for _, e := range slices.Concat(explanations(), clusterExplanations(), permissionExplanations(), cordonExplanations(), telemetryExplanations()) {
		explained = append(explained, e.why)
	}
	slices.Sort(listed)
	slices.Sort(explained)
	if diff := cmp.Diff(listed, slices.Compact(explained)); diff != "" {
		t.Errorf("docs/compatibility.md lists other differences than the tests explain (- page, + tests):\n%s", diff)
	}
}
