package deps

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestPackagesOfTheCommandLineStaySmall(t *testing.T) {
	for root, limit := range map[string]int{"../../../cmd/millrace": 1000, "../../cli": 3000} {
		lines := map[string]int{}
		err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			lines[filepath.Dir(path)] += bytes.Count(text, []byte("\n"))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		for dir, n := range lines {
			if n > limit {
				t.Errorf("%s has %d lines outside tests, and the limit is %d: move a part to a package of its own", dir, n, limit)
			}
		}
	}
}

// The command line has only flags and printing.
func TestTheCommandLineStaysThin(t *testing.T) {
	const limit = 29_400
	lines := 0
	for path, text := range goSources(t) {
		if strings.HasPrefix(path, "internal/cli/") {
			lines += strings.Count(text, "\n")
		}
	}
	if lines == 0 || lines >= limit {
		t.Errorf("internal/cli has %d lines outside tests, and must have fewer than %d: move logic to internal/ops or internal/tools", lines, limit)
	}
}

// goSources returns the Go files that are neither tests nor generated, by their paths.
func goSources(t *testing.T) map[string]string {
	files, generated := filesEndingIn(t, ".go"), regexp.MustCompile(`(?m)^// Code generated .* DO NOT EDIT\.$`)
	maps.DeleteFunc(files, func(path, text string) bool {
		return strings.HasSuffix(path, "_test.go") || generated.MatchString(text)
	})
	if files["engine/log.go"] == "" {
		t.Fatalf("engine/log.go is not among the %d files", len(files))
	}
	return files
}

// `make lint` runs this test, too.
func TestGoFitsItsWidth(t *testing.T) {
	const limit, tab = 160, 4
	for path, text := range goSources(t) {
		for i, line := range strings.Split(text, "\n") {
			if width := utf8.RuneCountInString(line) + (tab-1)*strings.Count(line, "\t"); width > limit {
				t.Errorf("%s:%d has %d columns, and %d are allowed", path, i+1, width, limit)
			}
		}
	}
}
