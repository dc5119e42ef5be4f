package deps

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestTextsStandAlone finds references to documents that are not in the repository. A comment
// states the fact itself, because its readers do not have them.
func TestTextsStandAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	reference := regexp.MustCompile(`DESIGN|STYLE|protocol\.md|reliability\.md|\((I|T|R|B|D|L)[0-9]+\)`)
	root := filepath.Join("..", "..", "..")
	files := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch name := d.Name(); {
		case d.IsDir() && (name == ".git" || name == "bin" || name == "dist" || name == "results" || path == filepath.Join(root, "internal", "testing", "deps")):
			return filepath.SkipDir
		case !d.Type().IsRegular() || !readable(name):
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		files++
		for i, line := range strings.Split(string(text), "\n") {
			if found := reference.FindString(line); found != "" {
				t.Errorf("%s:%d: %q is not in the repository: state the fact", path, i+1, found)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if files < 500 {
		t.Errorf("only %d files were read", files)
	}
}

// readable reports whether people read files of this name.
func readable(name string) bool {
	switch filepath.Ext(name) {
	case "", ".go", ".md", ".sh", ".msg", ".yaml", ".trace", ".txtar", ".java", ".js", ".py", ".mod":
		return true
	}
	return false
}
