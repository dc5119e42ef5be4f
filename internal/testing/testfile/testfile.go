// Package testfile reads and writes the files of tests. Each error fails the test.
package testfile

import (
	"os"
	"path/filepath"
	"testing"
)

// Read returns the content of the file whose path has these elements.
func Read(t testing.TB, path ...string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// Write creates or replaces a file, and returns its path. Only the owner can read a new file.
func Write[T string | []byte](t testing.TB, path string, content T) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Temp writes a file into a new temporary directory, and returns its path.
func Temp[T string | []byte](t testing.TB, name string, content T) string {
	t.Helper()
	return Write(t, filepath.Join(t.TempDir(), name), content)
}
