package crash

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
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
	below           *disk // has the image of a disk that can stall; otherwise nil
}

// newDisk creates a disk of the given size in MiB, or skips the test.
func newDisk(t *testing.T, kind string, mib int64) *disk {
	t.Helper()
	return newDiskIn(t, base, kind, mib)
}

// newStallingDisk creates a disk whose image is on a second file system. A freeze of that one stalls
// the writes of the device, while the page cache above it still accepts data, as with a real disk.
func newStallingDisk(t *testing.T, kind string, mib int64) *disk {
	t.Helper()
	below := newDisk(t, "ext4 without journal", 2*mib)
	d := newDiskIn(t, below.at, kind, mib)
	d.below = below
	return d
}

func newDiskIn(t *testing.T, parent, kind string, mib int64) *disk {
	t.Helper()
	needDisks(t)
	mkfs := kinds[kind]
	if _, err := exec.LookPath(mkfs[0]); err != nil {
		t.Skipf("SKIPPED: %s is not installed", mkfs[0])
	}
	dir, err := os.MkdirTemp(parent, "disk-")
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

// freezeScript keeps the file system at $1 frozen until its input ends. That also happens if the test
// is killed, which would otherwise leave processes that hang in the kernel.
const freezeScript = `trap '' PIPE
fsfreeze --freeze "$1" || exit
echo
read -r _
fsfreeze --unfreeze "$1"`

// freeze blocks all changes of the file system until thaw is called. Further calls of thaw do nothing.
func (d *disk) freeze() (thaw func()) {
	d.t.Helper()
	script := exec.Command("sh", "-c", freezeScript, "sh", d.at)
	script.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not reach it
	script.Stderr = os.Stderr
	input, inputErr := script.StdinPipe()
	output, outputErr := script.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, script.Start()); err != nil {
		d.t.Fatal(err)
	}
	thaw = sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), script.Wait()); err != nil {
			d.t.Errorf("thaw %s: %v", d.at, err)
		}
	})
	d.t.Cleanup(thaw)
	if _, err := output.Read(make([]byte, 1)); err != nil {
		d.t.Fatalf("freeze %s: %v", d.at, err)
	}
	return thaw
}

// stall holds the writes of a disk from newStallingDisk until resume is called.
func (d *disk) stall() (resume func()) {
	d.t.Helper()
	return d.below.freeze()
}

// snapshot copies the disk while it is in use. restore brings that state back, for which none of the
// files may be open.
func (d *disk) snapshot() (restore func()) {
	d.t.Helper()
	saved := d.below.image + ".snapshot"
	thaw := d.freeze()
	d.command(0, []string{d.image, saved}, "cp")
	thaw()
	return func() {
		d.t.Helper()
		d.unmount()
		d.command(0, []string{"--remove-destination", saved, d.image}, "cp")
		d.back()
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
