//go:build linux && !386 && !arm

package doctor

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/storage/syncprobe"
	"github.com/millrace/millrace/internal/vfs"
)

// Host checks this machine as a host for a broker. pid is the process of a running broker,
// or 0.
func Host(pid int, dirs []string) []Check {
	checks := []Check{openFiles(pid), mapCount(pid), hugePages(readText("/sys/kernel/mm/transparent_hugepage/enabled")),
		swappiness(readText("/proc/sys/vm/swappiness"), readText("/proc/swaps")), clockState()}
	for _, dir := range dirs {
		checks = append(checks, dataDir(dir)...)
	}
	return checks
}

// readText returns the text of a file without its last line end, or "" after an error.
func readText(file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}

// openFiles checks the limit of the running broker, or else the limit of a broker that would be
// started from here.
func openFiles(pid int) Check {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return Check{"open files", Skip, err.Error(), ""}
	}
	found := fmt.Sprintf("limit of a broker that is started from here: %s", limitText(limit.Max))
	if n, ok := openFilesOf(readText(fmt.Sprintf("/proc/%d/limits", pid))); ok {
		limit.Max, found = n, fmt.Sprintf("limit of the broker (pid %d): %s", pid, limitText(n))
		if used, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)); err == nil {
			found += fmt.Sprintf(", in use: %d", len(used))
		}
	}
	return openFilesCheck(limit.Max, found)
}

func limitText(n uint64) string {
	if n >= math.MaxInt64 {
		return "unlimited"
	}
	return strconv.FormatUint(n, 10)
}

// openFilesOf parses /proc/PID/limits and returns the soft limit, which applies to a running
// process. Go programs raise it to the hard limit at their start.
func openFilesOf(text string) (uint64, bool) {
	for lines := bufio.NewScanner(strings.NewReader(text)); lines.Scan(); {
		rest, ok := strings.CutPrefix(lines.Text(), "Max open files")
		if fields := strings.Fields(rest); ok && len(fields) > 0 {
			if fields[0] == "unlimited" {
				return math.MaxUint64, true
			}
			n, err := strconv.ParseUint(fields[0], 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}

// openFilesCheck rates the limit. A connection needs one file, a segment three.
func openFilesCheck(limit uint64, found string) Check {
	const fix = "ulimit -n 800000, or LimitNOFILE=800000 in the systemd unit"
	switch {
	case limit < 4096:
		return Check{"open files", Fail, found + "; too low for segments and connections", fix}
	case limit < 65536:
		return Check{"open files", Warn, found + "; enough for a few thousand partitions and connections", fix}
	}
	return Check{"open files", OK, found, ""}
}

// mapCount checks the limit of memory mappings in a process. A segment needs up to three.
func mapCount(pid int) Check {
	used := 0
	if maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)); pid != 0 && err == nil {
		used = strings.Count(string(maps), "\n")
	}
	return mapCountCheck(readText("/proc/sys/vm/max_map_count"), used)
}

func mapCountCheck(setting string, used int) Check {
	limit, err := strconv.Atoi(setting)
	if err != nil {
		return Check{"vm.max_map_count", Skip, "cannot be read", ""}
	}
	found := setting
	if used > 0 {
		found = fmt.Sprintf("%d, the broker uses %d", limit, used)
	}
	const fix = "sysctl -w vm.max_map_count=1048576, and the same line in /etc/sysctl.d/"
	switch {
	case used > limit*9/10:
		return Check{"vm.max_map_count", Fail, found + ": the broker will soon refuse further partitions", fix}
	case limit < 262144:
		return Check{"vm.max_map_count", Warn, fmt.Sprintf("%s: enough for about %s open partitions", found, text.Thousands(int64(limit*3/10))), fix}
	}
	return Check{"vm.max_map_count", OK, found, ""}
}

// hugePages parses a text such as "always [madvise] never".
func hugePages(text string) Check {
	_, rest, _ := strings.Cut(text, "[")
	switch mode, _, _ := strings.Cut(rest, "]"); mode {
	case "":
		return Check{"huge pages", Skip, "the kernel has no transparent huge pages, or the setting cannot be read", ""}
	case "always":
		return Check{"huge pages", Warn, "always: the kernel pauses processes to create huge pages, which increases tail latency",
			"echo madvise > /sys/kernel/mm/transparent_hugepage/enabled"}
	default:
		return Check{"huge pages", OK, mode, ""}
	}
}

// swappiness checks vm.swappiness, which only matters with swap space. /proc/swaps has a heading.
func swappiness(text, swaps string) Check {
	n, err := strconv.Atoi(text)
	switch {
	case err != nil:
		return Check{"vm.swappiness", Skip, "cannot be read", ""}
	case strings.Count(swaps, "\n") == 0:
		return Check{"vm.swappiness", OK, "no swap space", ""}
	case n > 10:
		return Check{"vm.swappiness", Warn, fmt.Sprintf("%d: the kernel may swap out the broker in favour of the page cache", n),
			"sysctl -w vm.swappiness=1, and the same line in /etc/sysctl.d/"}
	}
	return Check{"vm.swappiness", OK, text, ""}
}

// clockState checks whether the clock is synchronised, according to the kernel.
func clockState() Check {
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	if err != nil {
		return Check{"clock", Skip, "the state of the synchronisation is unknown: " + err.Error(), ""}
	}
	return clockCheck(state == unix.TIME_ERROR || t.Status&unix.STA_UNSYNC != 0)
}

func clockCheck(unsynchronised bool) Check {
	if unsynchronised {
		return Check{"clock", Warn, "not synchronised, but retention and timestamps depend on it", "run chrony, ntpd or systemd-timesyncd"}
	}
	return Check{"clock", OK, "synchronised", ""}
}

// dataDir checks a data directory, or the nearest existing parent.
func dataDir(dir string) []Check {
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return []Check{{"data directory", Fail, err.Error(), ""}}
	}
	there := absolute
	for {
		info, err := os.Stat(there)
		if err == nil && !info.IsDir() {
			return []Check{{"data directory", Fail, there + " is a file", "use a directory with --data-dir"}}
		}
		if err == nil {
			break
		}
		parent := filepath.Dir(there)
		if !errors.Is(err, os.ErrNotExist) || parent == there {
			return []Check{{"data directory", Fail, err.Error(), "give the user of the broker access to it"}}
		}
		there = parent
	}
	found := absolute
	if there != absolute {
		found += " (does not exist yet)"
	}
	if err := unix.Access(there, unix.W_OK|unix.X_OK); err != nil {
		return []Check{unwritable(found, err)}
	}
	var s unix.Statfs_t
	if err := unix.Statfs(there, &s); err != nil {
		return []Check{{"data directory", Skip, found + ": " + err.Error(), ""}}
	}
	return []Check{
		{"data directory", OK, found, ""},
		fileSystemCheck(int64(s.Type)),
		freeSpace(uint64(diskspace.Total(&s)), uint64(diskspace.Free(&s))),
		freeFiles(s.Files, s.Ffree),
		fsyncLatency(there),
	}
}

// unwritable describes a data directory for which access(2) has returned err.
func unwritable(dir string, err error) Check {
	if errors.Is(err, unix.EROFS) {
		return Check{"data directory", Fail, dir + " is on a read-only file system", "look for disk errors with dmesg, and mount it read-write"}
	}
	return Check{"data directory", Fail, dir + " cannot be written by this user", "chown or chmod it, or run doctor as the broker's user"}
}

func fsyncLatency(dir string) Check {
	probe := syncprobe.New(vfs.OS, dir)
	go probe.Run() // a stalled disk must not keep the other checks from their output
	return fsyncCheck("fsync latency", []observe.DiskSync{syncprobe.Wait(context.Background(), []*syncprobe.Probe{probe})[0]})
}

// fileSystemCheck rates a file system by its magic number from statfs.
func fileSystemCheck(magic int64) Check {
	switch uint32(magic) {
	case unix.EXT4_SUPER_MAGIC:
		return Check{"file system", OK, "ext4", ""}
	case unix.XFS_SUPER_MAGIC:
		return Check{"file system", OK, "xfs", ""}
	case unix.BTRFS_SUPER_MAGIC:
		return Check{"file system", Warn, "btrfs: copy-on-write fragments the logs", "chattr +C on the directory while it is empty, or use ext4 or xfs"}
	case 0x2fc12fc1:
		return Check{"file system", OK, "zfs", ""}
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		return Check{"file system", Warn, "tmpfs: all data is lost when the machine restarts", "use a disk with ext4 or xfs, unless you want this"}
	case unix.OVERLAYFS_SUPER_MAGIC:
		return Check{"file system", Warn, "overlay: all data is deleted with the container", "mount a volume there"}
	case unix.NFS_SUPER_MAGIC, 0xff534d42 /* cifs */, 0xfe534d42 /* smb2 */, unix.V9FS_MAGIC, unix.FUSE_SUPER_MAGIC:
		return Check{"file system", Warn, "a network or user-space file system: fsync and memory maps may not be reliable",
			"use a local disk with ext4 or xfs"}
	}
	return Check{"file system", Skip, fmt.Sprintf("unknown type (%#x)", uint32(magic)), ""}
}

func freeSpace(total, free uint64) Check {
	if total == 0 {
		return Check{"free space", Skip, "not reported by the file system", ""}
	}
	percent := int(free * 100 / total)
	found := fmt.Sprintf("%s of %s (%d %%)", text.Size(int64(free)), text.Size(int64(total)), percent)
	const fix = "free some space, or reduce the retention: millrace config set topic/NAME retention.bytes=..."
	switch {
	case int64(free) < diskspace.KeptFree(int64(total)):
		return Check{"free space", Fail, found + ": a broker refuses producers", fix}
	case free < 1<<30 || (percent < 15 && free < 200<<30):
		return Check{"free space", Warn, found, fix}
	}
	return Check{"free space", OK, found, ""}
}

func freeFiles(total, free uint64) Check {
	switch {
	case total == 0:
		return Check{"free inodes", OK, "not limited", ""}
	case free*100/total < 1:
		return Check{"free inodes", Fail, fmt.Sprintf("%d of %d", free, total), "delete files, or create a file system with more inodes"}
	}
	return Check{"free inodes", OK, fmt.Sprintf("%d %%", free*100/total), ""}
}
