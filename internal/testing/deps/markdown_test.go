package deps

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/testing/page"
)

const repository = "../../.."

// markdownFiles returns the text of each Markdown file by its path in the repository.
func markdownFiles(t *testing.T) map[string]string {
	t.Helper()
	files := filesEndingIn(t, ".md")
	if files["README.md"] == "" || files["docs/README.md"] == "" {
		t.Fatalf("the README or the index is not among the %d files", len(files))
	}
	return files
}

// filesEndingIn returns the texts of the repository's files with an extension, by their paths.
func filesEndingIn(t *testing.T, extension string) map[string]string {
	t.Helper()
	files := map[string]string{}
	root := os.DirFS(repository)
	err := fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (path == "bin" || path == "dist" || d.Name() == "node_modules" || (d.Name()[0] == '.' && path != "." && path != ".github")):
			return fs.SkipDir
		case d.IsDir() || filepath.Ext(path) != extension:
			return nil
		}
		text, err := fs.ReadFile(root, path)
		files[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

var (
	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan    = regexp.MustCompile("`[^`]*`")
	linkTarget  = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

// relativeLinks returns the targets of the links and images of a text that are in the repository.
func relativeLinks(text string) (targets []string) {
	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(text, ""), "")
	for _, link := range linkTarget.FindAllStringSubmatch(prose, -1) {
		if !strings.Contains(link[1], ":") {
			targets = append(targets, link[1])
		}
	}
	return targets
}

// anchors returns the anchors that GitHub gives to the headings of a text.
func anchors(text string) map[string]bool {
	found := map[string]bool{}
	for _, h := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		name := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")
		anchor := name
		for i := 1; found[anchor]; i++ {
			anchor = name + "-" + strconv.Itoa(i)
		}
		found[anchor] = true
	}
	return found
}

func TestMarkdownFitsItsWidth(t *testing.T) {
	for path, text := range markdownFiles(t) {
		if strings.HasPrefix(path, "bench/results/") {
			continue // the unchanged output of millrace bench report
		}
		for i, line := range strings.Split(text, "\n") {
			if width := utf8.RuneCountInString(line); width > page.Width {
				t.Errorf("%s:%d has %d columns, and %d are allowed", path, i+1, width, page.Width)
			}
		}
	}
}

func TestLinksOfMarkdownExist(t *testing.T) {
	files := markdownFiles(t)
	anchorsOf := map[string]map[string]bool{}
	for path, text := range files {
		anchorsOf[path] = anchors(text)
	}
	for path, text := range files {
		for _, link := range relativeLinks(text) {
			name, anchor, hasAnchor := strings.Cut(link, "#")
			target := path
			if name != "" {
				target = filepath.Join(filepath.Dir(path), name)
			}
			if _, err := os.Stat(filepath.Join(repository, target)); err != nil {
				t.Errorf("%s links to %s, which does not exist", path, link)
			} else if hasAnchor && !anchorsOf[target][anchor] {
				t.Errorf("%s links to %s, but %s has no such heading", path, link, target)
			}
		}
	}
}

func TestIndexNamesEveryPage(t *testing.T) {
	files := markdownFiles(t)
	named := map[string]bool{"README.md": true, "docs/README.md": true}
	for _, link := range relativeLinks(files["docs/README.md"]) {
		named[filepath.Join("docs", link)] = true
	}
	for path := range files {
		if (filepath.Dir(path) == "." || strings.HasPrefix(path, "docs/")) && !named[path] {
			t.Errorf("docs/README.md has no link to %s", path)
		}
	}
}
