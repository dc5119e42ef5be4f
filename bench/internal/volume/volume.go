//go:build linux

// Package volume models a disk with a latency and with limits on IOPS and bandwidth, such as a cloud
// volume. It needs Linux and root.
//
// A separate process serves one file from memory through FUSE, and delays each request. That file
// backs a loop device with a real ext4. Unlike a control group, the model therefore also limits the
// kernel's write-back and the file system's journal, and spreads its delays evenly.
package volume

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/tools/sickdisk"
)

const queueDepth = 32

// Check returns an error if this process cannot make a volume with the profile.
func Check(profileName string) error {
	if _, ok := profiles[profileName]; !ok {
		return fmt.Errorf("there is no profile %q: the profiles are %s", profileName, strings.Join(slices.Sorted(maps.Keys(profiles)), " "))
	}
	return sickdisk.Check()
}

// mountScript mounts the file "blocks" of its directory at "disk", and prints the loop device. It
// undoes everything when its input ends, which also happens if this process is killed. That includes
// the settings of the device, because they would outlive the volume, and the expiry of dirty pages.
// That gets Linux's default of 30 s, because some virtual machines have 600 s, which hides the kernel's
// write-back. Of several volumes only the first changes the expiry, so they can end in any order.
const mountScript = `trap '' PIPE
unmount() {
  for _ in $(seq 200); do umount "$1" 2>/dev/null && return; sleep 0.05; done
  umount -l "$1"
}
tune() {
  undo="echo '$(cat "$1")' >$1; $undo"
  echo "$2" >"$1"
}
undo='unmount blocks; rm blocks; rmdir disk "$PWD"'
trap 'set +e; eval "$undo"' EXIT
mkdir disk
device=$(losetup -f --show --direct-io=on blocks)
undo="losetup -d $device; $undo"
block=/sys/block/${device#/dev/}
tune "$block/queue/read_ahead_kb" 128
tune "$block/queue/max_sectors_kb" "$1"
tune "$block/queue/nr_requests" "$2"
tune "$block/queue/write_cache" "$3"
tune "$block/bdi/max_ratio" 100
tune "$block/bdi/strict_limit" 0
expiry=/proc/sys/vm/dirty_expire_centisecs
[ "$(cat $expiry)" = 3000 ] || tune $expiry 3000
mkfs.ext4 -q -m 0 -J size=256 -E nodiscard,lazy_itable_init=1,lazy_journal_init=1 "$device" >&2
mount -o noatime,noinit_itable "$device" disk
undo="unmount disk; $undo"
echo "$block"
read -r _ || true`

// Volume is a mounted file system on a modelled disk.
type Volume struct {
	dir             string
	device          string // directory of the loop device in /sys
	server, mounter *exec.Cmd
	unmount         io.Closer // the input of mounter
}

// New makes a volume. The command must call Serve with the same profile.
func New(profileName string, command ...string) (*Volume, error) {
	dir, err := os.MkdirTemp("", "millrace-volume-")
	if err != nil {
		return nil, err
	}
	v := &Volume{dir: dir}
	blocks := filepath.Join(dir, "blocks")
	if err = v.startServer(blocks, command); err == nil {
		err = v.mount(profiles[profileName])
	}
	if err != nil {
		_ = unix.Unmount(blocks, unix.MNT_DETACH) // this ends the server, if the script has not
		return nil, errors.Join(fmt.Errorf("make a volume, which needs FUSE, loop devices and Linux 6.2: %w", err), os.RemoveAll(dir))
	}
	return v, nil
}

// detached returns a command that Ctrl-C does not reach, so that it can clean up.
func detached(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

func (v *Volume) startServer(blocks string, command []string) error {
	if err := os.WriteFile(blocks, nil, 0o600); err != nil {
		return err
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0) // os.Open would make it non-blocking
	if err != nil {
		return fmt.Errorf("open /dev/fuse: %w", err)
	}
	connection := os.NewFile(uintptr(fd), "/dev/fuse")
	defer connection.Close()
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0", fd, unix.S_IFREG)
	if err := unix.Mount("millrace-volume", blocks, "fuse", unix.MS_NOATIME, options); err != nil {
		return fmt.Errorf("mount %s: %w", blocks, err)
	}
	// A real disk does not wait for a processor, so the server gets a real-time priority.
	v.server = detached("chrt", append([]string{"--rr", "10"}, command...)...)
	v.server.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", queueDepth+2))
	v.server.Stdin = connection
	return v.server.Start()
}

func (v *Volume) mount(p profile) error {
	cache := "write through"
	if p.flush > 0 {
		cache = "write back"
	}
	v.mounter = detached("sh", "-ec", mountScript, "sh", strconv.Itoa(largestRequest>>10), strconv.Itoa(queueDepth), cache)
	v.mounter.Dir = v.dir
	output, err := v.mounter.StdoutPipe()
	if err != nil {
		return err
	}
	if v.unmount, err = v.mounter.StdinPipe(); err != nil {
		return err
	}
	if err := v.mounter.Start(); err != nil {
		return err
	}
	if _, err := fmt.Fscanln(output, &v.device); err != nil {
		return errors.Join(err, v.Close())
	}
	return nil
}

// Path returns the directory at which the volume is mounted.
func (v *Volume) Path() string { return filepath.Join(v.dir, "disk") }

// Writes returns the number of write requests that the disk has completed.
func (v *Volume) Writes() (requests int64, err error) {
	stat, err := os.ReadFile(filepath.Join(v.device, "stat"))
	if err != nil {
		return 0, err
	}
	var ofReads int64 // the first four counters
	_, err = fmt.Sscan(string(stat), &ofReads, &ofReads, &ofReads, &ofReads, &requests)
	return requests, err
}

// Pid returns the id of the process that serves the blocks.
func (v *Volume) Pid() int { return v.server.Process.Pid }

// Close removes the volume with its data. The processes that use it must have ended.
func (v *Volume) Close() error {
	return errors.Join(v.unmount.Close(), v.mounter.Wait(), v.server.Wait())
}
