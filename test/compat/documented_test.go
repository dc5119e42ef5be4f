//go:build compat

package compat

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/page"
)

var rewrite = flag.Bool("rewrite", false, "write the differences from Kafka into docs/compatibility.md")

// TestDifferencesAreDocumented compares the list in docs/compatibility.md with the explanations.
func TestDifferencesAreDocumented(t *testing.T) {
	const path, title = "../../docs/compatibility.md", "## Differences from Kafka 4.4\n"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, old, found := strings.Cut(string(text), title)
	if !found {
		t.Fatalf("%s has no section %q", path, strings.TrimSpace(title))
	}
	list := "Found by the comparison of answers. Each is intended.\n"
	for _, e := range append(explanations(), clusterExplanations()...) {
		if item := page.Item(e.why); !strings.Contains(list, item) {
			list += item
		}
	}
	if *rewrite {
		if err := os.WriteFile(path, []byte(before+title+list), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if old != list {
		t.Errorf("%s lists other differences than diff_explained_test.go: run this test with -rewrite", path)
	}
}
