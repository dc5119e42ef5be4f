package crash

import (
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/wait"
)

// kinds maps file systems to the commands that create them.
var kinds = map[string][]string{
	"ext4":                 {"mkfs.ext4", "-q", "-F"},
	"ext4 without journal": {"mkfs.ext4", "-q", "-F", "-O", "^has_journal"},
	"xfs":                  {"mkfs.xfs", "-q", "-f"},
}

// disk is a file system that can lose its power.
type disk struct {
	t               *testing.T
	kind, image, at string
}

// newDisk creates a disk of the given size in MiB, or skips the test.
func newDisk(t *testing.T, kind string, mib int64) *disk {
	t.Helper()
	needDisks(t)
	mkfs := kinds[kind]
	if _, err := exec.LookPath(mkfs[0]); err != nil {
		t.Skipf("SKIPPED: %s is not installed", mkfs[0])
	}
	dir, err := os.MkdirTemp(base, "disk-")
	if err != nil {
		t.Fatal(err)
	}
	d := &disk{t: t, kind: kind, image: filepath.Join(dir, "image"), at: filepath.Join(dir, "at")}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // the rest is in memory
	if err := os.Mkdir(d.at, 0o755); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(d.image)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(mib << 20); err != nil {
		t.Fatal(err)
	}
	d.command(0, append(mkfs[1:], d.image), mkfs[0])
	if out, err := exec.Command("mount", "-o", "loop", d.image, d.at).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: no loop device can be mounted here: %v: %s", err, out)
	}
	t.Cleanup(d.unmount)
	return d
}

// command runs a program and accepts exit codes up to most.
func (d *disk) command(most int, args []string, name string) {
	d.t.Helper()
	c := exec.Command(name, args...)
	if out, err := c.CombinedOutput(); err != nil && (c.ProcessState == nil || c.ProcessState.ExitCode() > most) {
		d.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}

// cut cuts the power of the disk. With torn, random dirty pages of all files are written first.
func (d *disk) cut(r *rand.Rand, torn bool) {
	d.t.Helper()
	f, err := os.Open(d.at)
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	how := uint32(2) // do not write the journal from memory
	if torn {
		d.writeSome(r)
		how = 1 // write the journal, because pages that reached the disk count only with it
	}
	const shutdown = 0x8004587d // FS_IOC_SHUTDOWN, the same number for ext4 and XFS
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), shutdown, uintptr(unsafe.Pointer(&how))); errno != 0 {
		d.t.Skip("SKIPPED: this kernel does not let go of a file system: ", errno)
	}
}

// writeSome writes each dirty page with the same probability, which is random for each call.
func (d *disk) writeSome(r *rand.Rand) {
	percent := 5 + r.IntN(95)
	_ = filepath.WalkDir(d.at, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // the file was deleted meanwhile
		}
		f, err := os.Open(path)
		if err != nil {
			return nil
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return nil
		}
		const page = 4096
		for at := int64(0); at < info.Size(); at += page {
			if r.IntN(100) < percent {
				_ = unix.SyncFileRange(int(f.Fd()), at, page, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
			}
		}
		return nil
	})
}

// back mounts the disk again, as a start of the machine does. None of its files may be open.
func (d *disk) back() {
	d.t.Helper()
	d.unmount()
	if d.kind == "ext4 without journal" {
		d.command(1, []string{"-fy", d.image}, "e2fsck") // 1: errors were corrected
	}
	d.command(0, []string{"-o", "loop", d.image, d.at}, "mount")
}

// powerCut cuts the power of the machine of b, and starts the machine without the broker.
func (d *disk) powerCut(r *rand.Rand, b *node, torn bool) {
	d.t.Helper()
	freeze(b)
	d.cut(r, torn)
	b.Kill()
	d.back()
	reboot(r)
}

func (d *disk) unmount() {
	var err error
	wait.For(d.t, "the last user of "+d.at, func() bool { err = unix.Unmount(d.at, 0); return err != unix.EBUSY })
	if err != nil && err != unix.EINVAL {
		d.t.Errorf("unmount %s: %v", d.at, err)
	}
}
