package vfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestEraseFreesOnlyFilesThatNobodyUses(t *testing.T) {
	content := bytes.Repeat([]byte{7}, int(2*EraseStep+100))
	erase := func(t *testing.T, use func(name string)) (steps []int64) {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, content, 0o644); err != nil {
			t.Fatal(err)
		}
		use(name)
		if !Erase(OS, name, func(n int64) bool { steps = append(steps, n); return true }) {
			t.Fatal("not finished")
		}
		if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the file remains: %v", err)
		}
		return steps
	}
	t.Run("unused", func(t *testing.T) {
		if got, want := erase(t, func(string) {}), []int64{100, EraseStep, EraseStep}; !slices.Equal(got, want) {
			t.Errorf("steps %v, want %v", got, want)
		}
	})
	t.Run("open", func(t *testing.T) {
		var f *os.File
		erase(t, func(name string) { f, _ = os.Open(name) })
		defer f.Close()
		if got, err := io.ReadAll(f); !bytes.Equal(got, content) {
			t.Errorf("the reader gets %d of %d bytes: %v", len(got), len(content), err)
		}
	})
	t.Run("hard link", func(t *testing.T) {
		other := filepath.Join(t.TempDir(), "backup")
		erase(t, func(name string) { _ = os.Link(name, other) })
		if got, err := os.ReadFile(other); !bytes.Equal(got, content) {
			t.Errorf("the backup has %d of %d bytes: %v", len(got), len(content), err)
		}
	})
}
