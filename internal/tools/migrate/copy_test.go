package migrate

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

// copyOf copies the directory of a partition in the same way as log import.
func copyOf(t *testing.T, folder string) (string, error) {
	t.Helper()
	f, _, err := contents(folder, false)
	if err != nil {
		return "", err
	}
	to := filepath.Join(t.TempDir(), "copy")
	return to, new(Plan).take(t.Context(), &f, to, func(int64) {})
}

// synthesised creates the directory of a partition with several segments.
func synthesised(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "logs")
	if err := inspect.Synth(vfs.OS, dir, 1, nil); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "plain-0")
}

func segmentsIn(t *testing.T, folder string) []string {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(folder, "*.log"))
	if err != nil || len(logs) < 2 {
		t.Fatalf("%s has the logs %q: %v", folder, logs, err)
	}
	return logs
}

// Source and copy are both appended to, truncated and recovered afterwards.
func TestCopiedSegmentsAreIndependent(t *testing.T) {
	folder := synthesised(t)
	logs := segmentsIn(t, folder)
	old := time.UnixMilli(1_600_000_000_000)
	before := map[string][]byte{}
	for _, path := range logs {
		if err := os.Chtimes(path, old, old); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		before[path] = b
	}
	to, err := copyOf(t, folder)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range logs {
		mine := filepath.Join(to, filepath.Base(path))
		b, err := os.ReadFile(mine)
		if err != nil || !bytes.Equal(b, before[path]) {
			t.Fatalf("%s is another one in the copy: %v", filepath.Base(path), err)
		}
		if info, err := os.Stat(mine); err != nil || !info.ModTime().Equal(old) {
			t.Errorf("%s was written %v, the original %v: %v", filepath.Base(path), info.ModTime(), old, err)
		}
		if err := os.Truncate(mine, 1); err != nil {
			t.Fatal(err)
		}
		if b, err = os.ReadFile(path); err != nil || !bytes.Equal(b, before[path]) {
			t.Errorf("a truncation of the copy changes %s: %v", path, err)
		}
	}
}

func TestLinkedSegmentsAreCopied(t *testing.T) {
	folder := synthesised(t)
	first := segmentsIn(t, folder)[0]
	elsewhere := filepath.Join(t.TempDir(), "moved")
	if err := os.Rename(first, elsewhere); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(elsewhere, first); err != nil {
		t.Fatal(err)
	}
	to, err := copyOf(t, folder)
	if err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile(elsewhere)
	if err != nil {
		t.Fatal(err)
	}
	mine := filepath.Join(to, filepath.Base(first))
	if info, err := os.Lstat(mine); err != nil || !info.Mode().IsRegular() {
		t.Fatalf("the copy has no file of its own: %v, %v", info, err)
	}
	if got, err := os.ReadFile(mine); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes were copied of %d: %v", len(got), len(want), err)
	}
	if err := os.Remove(elsewhere); err != nil {
		t.Fatal(err)
	}
	if _, err := copyOf(t, folder); err == nil || !strings.Contains(err.Error(), elsewhere+" is not there") {
		t.Errorf("a link that leads nowhere: %v", err)
	}
}

func TestOnlyKnownLeftoversStayBehind(t *testing.T) {
	folder := synthesised(t)
	names := map[string]bool{ // whether the file is copied
		"00000000000000000000.log.deleted":        false,
		"00000000000000000000.log.damaged":        false,
		"00000000000000000900.log.swap":           true, // the compaction was finished
		"00000000000000001000.log.cleaned":        false,
		"00000000000000001000.timeindex.swap":     false, // the compaction was not finished
		"leader-epoch-checkpoint.tmp":             false,
		".DS_Store":                               false,
		"._00000000000000000000.log":              false,
		"00000000000000000000_anything_else.json": true,
	}
	for name := range names {
		if err := os.WriteFile(filepath.Join(folder, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(folder, "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	to, err := copyOf(t, folder)
	if err != nil {
		t.Fatal(err)
	}
	for name, comes := range names {
		if _, err := os.Stat(filepath.Join(to, name)); (err == nil) != comes {
			t.Errorf("%s: comes along %v, want %v", name, err == nil, comes)
		}
	}
	if err := os.Mkdir(filepath.Join(folder, "00000000000000002000.log"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := copyOf(t, folder); err == nil || !strings.Contains(err.Error(), "is not a regular file") {
		t.Errorf("a folder with the name of a log: %v", err)
	}
}

func TestCopyNeedsSpace(t *testing.T) {
	p := Plan{To: filepath.Join(t.TempDir(), "not", "there"), Topics: []Topic{{Bytes: 1 << 60}}}
	if err := p.CheckSpace(); err == nil || !strings.Contains(err.Error(), "free space, but the copy needs up to") {
		t.Errorf("a copy of an exbibyte: %v", err)
	}
}
