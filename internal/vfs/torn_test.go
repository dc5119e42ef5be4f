package vfs

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
)

// A power cut during a flush leaves any of the sectors of the write, also with Dsync.
func TestPowerCutDuringAFlushTearsTheWrite(t *testing.T) {
	for op, flag := range map[string]int{"dsync": Dsync, "sync": 0} {
		m := NewMem()
		f := openDirect(t, m, "/f", flag)
		if err := errors.Join(f.Allocate(0, Block), f.Sync(), m.SyncDir("/")); err != nil {
			t.Fatal(err)
		}
		m.SetHook(func(kind, _ string) error {
			if kind == op {
				return syscall.EIO
			}
			return nil
		})
		_, err := f.WriteAt(blocks(1, 'x'), 0)
		if err == nil {
			err = f.Sync()
		}
		if failed := (*SyncError)(nil); !errors.As(err, &failed) {
			t.Fatalf("%s: %v", op, err)
		}
		sectors := map[int]bool{}
		r := rand.New(rand.NewPCG(1, 1))
		for range 200 {
			written := strings.Count(contentOf(t, m.CrashClone(r, 50), "/f"), "x")
			if written%memSector != 0 {
				t.Fatalf("%s: %d bytes were written", op, written)
			}
			sectors[written/memSector] = true
		}
		if !sectors[0] || !sectors[4] || !sectors[8] {
			t.Errorf("%s: numbers of written sectors: %v", op, sectors)
		}
	}
}

func TestAQuotaAndALackOfInodesAreAFullDisk(t *testing.T) {
	exceeded := (&osFile{name: "f"}).wrap("pwrite", syscall.EDQUOT)
	if !errors.Is(exceeded, ErrNoSpace) || !errors.Is(exceeded, syscall.EDQUOT) || !strings.Contains(exceeded.Error(), "quota") {
		t.Errorf("%v is not a full disk", exceeded)
	}
	if errors.Is(syncError(exceeded), ErrNoSpace) {
		t.Error("a caller would continue after a sync that has lost data")
	}
	m := NewMem()
	m.SetInodes(2)
	defer create(t, m, "/a", "").Close()
	if _, err := m.OpenFile("/b", os.O_RDWR|os.O_CREATE, 0o644); !errors.Is(err, ErrNoSpace) {
		t.Errorf("a file without an inode: %v", err)
	}
	if err := m.MkdirAll("/b", 0o755); !errors.Is(err, ErrNoSpace) {
		t.Errorf("a folder without an inode: %v", err)
	}
}
