package deps

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/testfile"
)

// pageReference matches a page that a text names, with an anchor or with a quoted heading.
var pageReference = regexp.MustCompile(`(docs/[\w/-]+\.md|\b[A-Z]{4,}\.md)(?:#([\w-]+)|[^"]* under \\?"([^"\\]+))?`)

// brokenReferences returns the references of a line to pages and headings that do not exist.
func brokenReferences(pages map[string]string, line string) (broken []string) {
	for _, reference := range pageReference.FindAllStringSubmatch(line, -1) {
		path := reference[1]
		anchor, title := reference[2], reference[3]
		text, exists := pages[path]
		switch {
		case !exists:
			broken = append(broken, path)
		case anchor != "" && !anchors(text)[anchor]:
			broken = append(broken, path+"#"+anchor)
		case title != "" && !strings.Contains(text, "# "+title+"\n"):
			broken = append(broken, fmt.Sprintf("%q in %s", title, path))
		}
	}
	return broken
}

// TestReleasedMessagesLeadToPages checks the pages that messages, help texts, alerts and the files
// for deployments name. A user of an earlier release looks them up in today's manual.
func TestReleasedMessagesLeadToPages(t *testing.T) {
	pages := markdownFiles(t)
	commits := map[string][]string{"this source": nil}
	for line := range strings.Lines(testfile.Read(t, filepath.Join(repository, "internal/testing/binary/releases.txt"))) {
		words := strings.Fields(line)
		commits[words[0]] = words[1:]
	}
	for release, commit := range commits {
		t.Run(release, func(t *testing.T) {
			probe := append([]string{"-C", repository, "rev-list", "-1", "HEAD"}, commit...)
			if err := exec.Command("git", probe...).Run(); err != nil {
				t.Skip("it needs a clone with the whole history")
			}
			args := append([]string{"-C", repository, "grep", "-InF", ".md"}, commit...)
			args = append(args, "--", "*.go", "*.yaml", "*.json", "*.js", "*.txt", "deploy", "packaging", ":!*_test.go", ":!*.md")
			found, err := exec.Command("git", append(args, ":!bench/internal/summary/page.txt")...).Output() // the source of a page
			if err != nil {
				t.Fatalf("git grep: %v", err)
			}
			for line := range strings.Lines(string(found)) {
				fields := strings.SplitN(line, ":", 3+len(commit))
				text := strings.TrimSpace(fields[len(fields)-1])
				if commit != nil && strings.HasPrefix(text, "//") {
					continue // The comments of a release belong to its own pages.
				}
				for _, missing := range brokenReferences(pages, text) {
					t.Errorf("the manual lacks %s, which this line names:\n%s", missing, line)
				}
			}
		})
	}
}

func TestBrokenReferencesAreFound(t *testing.T) {
	pages := map[string]string{"docs/a.md": "# A\n## Old copies\n"}
	for line, want := range map[string]string{
		`see docs/a.md#old-copies, and docs/a.md under "Old copies"`: "",
		`see docs/b.md`:                             "docs/b.md",
		`see docs/a.md#copies`:                      "docs/a.md#copies",
		`as docs/a.md describes under "New copies"`: `"New copies" in docs/a.md`,
	} {
		if got := strings.Join(brokenReferences(pages, line), ", "); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// TestOnlyOnePageNamesReleases keeps the manual about today's product.
func TestOnlyOnePageNamesReleases(t *testing.T) {
	number := regexp.MustCompile(`(?:^|[^\d.])(0\.\d+\.0)(?:$|[^\d.]|\.(?:$|\s))`)
	released := testfile.Read(t, filepath.Join(repository, "internal/testing/binary/releases.txt"))
	for path, text := range markdownFiles(t) {
		if !strings.HasPrefix(path, "docs/") || path == "docs/upgrading.md" {
			continue
		}
		for _, found := range number.FindAllStringSubmatch(text, -1) {
			if strings.Contains(released, found[1]+" ") {
				t.Errorf("%s names the release %s; that belongs into docs/upgrading.md or the changelog", path, found[1])
			}
		}
	}
}
