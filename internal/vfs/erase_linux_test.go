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

// fixedPace asks for the same step each time, and notes the steps.
type fixedPace struct {
	step  int64
	steps []int64
}

func (p *fixedPace) Step() int64        { return p.step }
func (p *fixedPace) Freed(n int64) bool { p.steps = append(p.steps, n); return true }

func TestEraseCutsOnlyAtMultiplesOfItsUnit(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	if err := errors.Join(os.WriteFile(name, nil, 0o644), os.Truncate(name, 4*EraseStep+100)); err != nil {
		t.Fatal(err)
	}
	pace := fixedPace{step: EraseStep + 1}
	Erase(OS, name, &pace)
	if want := []int64{EraseStep + 100, 2 * EraseStep, EraseStep}; !slices.Equal(pace.steps, want) {
		t.Errorf("steps %v, want %v", pace.steps, want)
	}
}

func TestEraseFreesOnlyFilesThatNobodyUses(t *testing.T) {
	content := bytes.Repeat([]byte{7}, int(2*EraseStep+100))
	erase := func(t *testing.T, use func(name string)) []int64 {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, content, 0o644); err != nil {
			t.Fatal(err)
		}
		use(name)
		var pace fixedPace
		if !Erase(OS, name, &pace) {
			t.Fatal("not finished")
		}
		if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the file remains: %v", err)
		}
		return pace.steps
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
