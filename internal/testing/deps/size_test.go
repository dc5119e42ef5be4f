package deps

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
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
