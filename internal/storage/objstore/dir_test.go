package objstore_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestContract(t *testing.T) {
	t.Run("disk", func(t *testing.T) { storetest.Contract(t, objstore.NewDir(vfs.OS, t.TempDir())) })
	t.Run("memory", func(t *testing.T) { storetest.Contract(t, storetest.NewMemory()) })
	t.Run("wrapped", func(t *testing.T) { storetest.Contract(t, storetest.NewFaulty(storetest.NewMemory())) })
}

func TestMissingRootIsNotAnEmptyBucket(t *testing.T) {
	root := filepath.Join(t.TempDir(), "share")
	s, ctx := objstore.NewDir(vfs.OS, root), t.Context()
	_, err := s.Get(ctx, "a/b", nil, 1)
	for i, err := range []error{err, s.Put(ctx, "a/b", nil), s.Put(ctx, "a", nil), s.Delete(ctx, "a/b"), s.List(ctx, "a/", nil)} {
		if err == nil || errors.Is(err, objstore.ErrNotFound) || !strings.Contains(err.Error(), root+" does not exist; create it, or mount") {
			t.Errorf("request %d gives %v", i, err)
		}
	}
	if _, err := os.Stat(root); err == nil {
		t.Error("Put has created the root")
	}
}

// A Put fails at each of its operations in turn, and then the power is cut.
func TestPutIsAtomicAndDurable(t *testing.T) {
	random := rand.New(rand.NewPCG(effort.Seed(t), 0))
	before, after := bytes.Repeat([]byte("a"), 3000), bytes.Repeat([]byte("b"), 5000)
	for allowed, done := 0, false; !done; allowed++ {
		fs := vfs.NewMem()
		s := objstore.NewDir(fs, "/")
		must(t, s.Put(t.Context(), "x/y/z", before))
		left := allowed
		fs.SetHook(func(string, string) error {
			if left--; left < 0 {
				return errors.New("no power")
			}
			return nil
		})
		done = s.Put(t.Context(), "x/y/z", after) == nil
		for _, percent := range []int{0, 50, 50, 50, 100} {
			restarted := objstore.NewDir(fs.CrashClone(random, percent), "/")
			got, err := restarted.Get(t.Context(), "x/y/z", nil, len(after))
			if err != nil || (!bytes.Equal(got, after) && (done || !bytes.Equal(got, before))) || len(storetest.Sizes(t, restarted, "")) != 1 {
				t.Fatalf("after %d operations (done: %t) the object has %d bytes: %v", allowed, done, len(got), err)
			}
		}
	}
}

// folderThief removes a folder right after its creation, as a Delete of another node may.
type folderThief struct {
	vfs.FS
	left int
}

func (f *folderThief) MkdirAll(name string, perm os.FileMode) error {
	err := f.FS.MkdirAll(name, perm)
	if f.left--; f.left >= 0 && err == nil {
		err = f.Remove(name)
	}
	return err
}

func TestDeleteRemovesEmptyFoldersAndPutCreatesThemAgain(t *testing.T) {
	root := t.TempDir()
	s := objstore.NewDir(&folderThief{vfs.OS, 3}, root)
	must(t, s.Put(t.Context(), "a/b/c", nil))
	if _, err := s.Get(t.Context(), "a/b", nil, 1); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("a folder gives %v", err)
	}
	must(t, s.Delete(t.Context(), "a/b/c"))
	if entries, err := os.ReadDir(root); err != nil || len(entries) > 0 {
		t.Errorf("the root has %v, %v", entries, err)
	}
}

func TestListRemovesOnlyOldTemporaryFiles(t *testing.T) {
	root := t.TempDir()
	for name, age := range map[string]time.Duration{".millrace-put-old": 25 * time.Hour, ".millrace-put-new": time.Hour, "object": 25 * time.Hour} {
		must(t, os.WriteFile(filepath.Join(root, name), nil, 0o600))
		must(t, vfs.OS.SetModTime(filepath.Join(root, name), time.Now().Add(-age)))
	}
	listed := storetest.Sizes(t, objstore.NewDir(vfs.OS, root), "")
	if entries, _ := os.ReadDir(root); len(listed) != 1 || len(entries) != 2 || entries[0].Name() != ".millrace-put-new" {
		t.Errorf("the list is %v, and the directory has %v", listed, entries)
	}
}

func TestCallsReturnWhileTheFileSystemHangs(t *testing.T) {
	for _, op := range []string{"write", "read"} {
		fs := vfs.NewMem()
		s := objstore.NewDir(fs, "/")
		must(t, s.Put(t.Context(), "x", []byte("old")))
		ctx, cancel := context.WithCancel(t.Context())
		release := make(chan struct{})
		fs.SetHook(func(now, _ string) error {
			if now == op {
				cancel()
				<-release
			}
			return nil
		})
		buf := []byte("new")
		var err error
		if op == "write" {
			err = s.Put(ctx, "x", buf)
		} else {
			_, err = s.Get(ctx, "x", buf[:0], 3)
		}
		close(release)
		wait.For(t, "the end of the abandoned call", func() bool { entries, _ := fs.ReadDir("/"); return len(entries) == 1 })
		got, _ := s.Get(t.Context(), "x", nil, 3)
		if !errors.Is(err, context.Canceled) || string(got) != "old" || string(buf) != "new" {
			t.Errorf("%s: %v; the object is %q, and the caller's memory %q", op, err, got, buf)
		}
	}
}
