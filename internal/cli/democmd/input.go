//go:build linux && !386 && !arm

package democmd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/bench"
)

// openInput opens the text of the demo.
func (f *demoFlags) openInput(ctx context.Context) (*bench.Input, error) {
	path := f.input
	if path == "" {
		if path = goSource(ctx); path == "" {
			return bench.MadeInput(32 << 20), nil
		}
	}
	return bench.OpenInput(path)
}

// goSource returns the source directory of the Go installation, or "".
func goSource(ctx context.Context) string {
	root := os.Getenv("GOROOT")
	if root == "" {
		out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
		if err == nil {
			root = strings.TrimSpace(string(out))
		}
	}
	if root != "" {
		src := filepath.Join(root, "src")
		if info, err := os.Stat(src); err == nil && info.IsDir() {
			return src
		}
	}
	return ""
}

// settle waits until the kernel has written what the bulk load left in the page cache, because this
// work would disturb the latency measurement. Other programs may write all the time, so there is a
// limit.
func settle(ctx context.Context, dir string) {
	written := make(chan struct{})
	go func() {
		defer close(written)
		if d, err := os.Open(dir); err == nil {
			_ = unix.Syncfs(int(d.Fd())) // the measurement works without it, too
			_ = d.Close()
		}
	}()
	debug.FreeOSMemory() // otherwise the collector runs during the measurement
	select {
	case <-written:
	case <-time.After(10 * time.Second):
	case <-ctx.Done():
	}
}

// fileSystem returns the name of the file system, because fsync is free on some of them.
func fileSystem(dir string) string {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return "an unknown file system"
	}
	names := map[int64]string{
		unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "xfs", unix.BTRFS_SUPER_MAGIC: "btrfs", unix.TMPFS_MAGIC: "tmpfs (memory)",
		unix.OVERLAYFS_SUPER_MAGIC: "overlayfs", unix.F2FS_SUPER_MAGIC: "f2fs", unix.NFS_SUPER_MAGIC: "nfs",
	}
	if name, ok := names[s.Type]; ok {
		return name
	}
	return fmt.Sprintf("file system %#x", s.Type)
}
