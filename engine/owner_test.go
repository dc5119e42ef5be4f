package engine

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

// A copy of a log directory whose links lead to the files of the original does not open.
func TestACopyWithLinksIsRefused(t *testing.T) {
	for _, c := range []struct {
		name, moved string
		older       bool // a version without millrace-owner has written the directory
	}{
		{"folder", "t-0", false},
		{"segment", "t-0/" + offsetName(0, logSuffix), false},
		{"folder of an older version", "t-0", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			data := filepath.Join(root, "data")
			copied := filepath.Join(root, "copy")
			other := filepath.Join(root, "other")
			w := newWorld(t, vfs.OS, data).open()
			w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(2, 100, w.now), 0)
			w.close()
			moveAndLink(t, filepath.Join(data, c.moved), other, false)
			if c.older {
				must(t, os.Remove(filepath.Join(data, OwnerName)))
			}
			must(t, os.CopyFS(copied, os.DirFS(data))) // keeps links, as cp -a does
			if c.older {
				w.open().close()
			}
			copyWorld := newWorld(t, vfs.OS, copied)
			for range 2 {
				_, err := OpenDir(copyWorld.options())
				if shared := new(*SharedFilesError); !errors.As(err, shared) || (*shared).Path != filepath.Join(copied, c.moved) {
					t.Fatalf("the copy opens: %v", err)
				}
			}
			if CheckLinks(nil, copied) == nil || CheckLinks(nil, data) != nil {
				t.Errorf("the copy: %v; the original: %v", CheckLinks(nil, copied), CheckLinks(nil, data))
			}
			w.open().close()

			// The copy takes over when the original is put aside, and then that one is refused.
			w.path = data + ".old"
			must(t, os.Rename(data, w.path))
			l := copyWorld.open().d.Log("t", testID, 0, Config{})
			if a := copyWorld.mustAppend(l, batch(1, 100, w.now), 0); a.BaseOffset != 2 {
				t.Errorf("%+v", a)
			}
			copyWorld.close()
			if err := CheckLinks(nil, w.path); c.moved == "t-0" && !errors.As(err, new(*SharedFilesError)) {
				t.Errorf("the old directory opens: %v", err)
			}
		})
	}
}
