package deps

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The page names a test as `directory` `TestName`.
func TestGuaranteesNameTestsThatExist(t *testing.T) {
	named := tableRows(t, "docs/contributing/guarantee-tests.md", "(?:`([\\w/]+)`\\s+)?`(Test\\w+)`")
	if len(named) == 0 {
		t.Fatal("the page names no test")
	}
	for _, match := range named {
		dir, name := match[1], match[2]
		files, _ := filepath.Glob(filepath.Join(repository, dir, "*_test.go")) // the pattern is valid
		if !slices.ContainsFunc(files, func(file string) bool {
			source, err := os.ReadFile(file)
			return err == nil && strings.Contains(string(source), "\nfunc "+name+"(")
		}) {
			t.Errorf("docs/contributing/guarantee-tests.md names %s, which is not in the directory %q", name, dir)
		}
	}
}
