// Package sickdisk makes disks that can be stopped or slowed down, for benchmarks and tests with
// faults. It needs Linux and root.
//
// A disk is a loop device. Its file is on a second file system, and a freeze of that one stops the
// disk. Writes to the page cache of the disk's own file system then still succeed, as with real disks.
package sickdisk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// Check returns an error if this process cannot make disks.
func Check() error {
	if os.Geteuid() != 0 {
		return errors.New("loop devices and freezes of file systems need root: run the command with sudo")
	}
	for _, tool := range []string{"losetup", "mkfs.ext4", "fsfreeze", "findmnt", "mountpoint", "setsid"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w: install util-linux and e2fsprogs", err)
		}
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return fmt.Errorf("this machine has no loop devices: %w", err)
	}
	return nil
}

// mountScript makes a sparse file $2 of the size $1, and mounts it at $3. The kernel frees the loop
// device when it is unmounted.
const mountScript = `truncate -s "$1" "$2"
mkfs.ext4 -q -O ^has_journal -E nodiscard,lazy_itable_init=0 -N 20000 "$2"
mkdir "$3"
device=$(losetup -f --show --direct-io=on "$2")
trap 'losetup -d "$device"' EXIT
mount "$device" "$3"`

// removeScript removes the disk in $1 and its control group $2 when its input ends. That also happens
// if this process is killed, so no file system stays frozen.
const removeScript = `read -r _
fsfreeze -u "$1/below" 2>/dev/null
for limit in "$2/blkio.throttle.write_iops_device 0" "$2/io.max wiops=max"; do
  [ ! -f "${limit% *}" ] || echo "$(findmnt -rno MAJ:MIN "$1/disk") ${limit##* }" >"${limit% *}"
done
fsfreeze -u "$1/disk" 2>/dev/null
for at in "$1/disk" "$1/below"; do
  for _ in $(seq 200); do mountpoint -q "$at" || break; umount "$at" 2>/dev/null || sleep 0.05; done
  ! mountpoint -q "$at" || { echo "$at is still in use"; exit 1; }
  [ ! -d "$at" ] || rmdir "$at" # this also unmounts it in namespaces that have copied the mount
done
[ ! -d "$2" ] || rmdir "$2"
rm -rf "$1"`

// The roots of the control groups for disks, in version 1 and version 2.
const (
	groupsV1 = "/sys/fs/cgroup/blkio"
	groupsV2 = "/sys/fs/cgroup"
)

// Disk is a mounted file system of 10 GB on a device of its own.
type Disk struct {
	dir     string
	device  string // MAJOR:MINOR
	group   string // path of the control group, which Throttle creates
	remover *exec.Cmd
	remove  io.Closer // the input of remover
	output  bytes.Buffer
}

// New makes a disk in a new directory below parent.
func New(parent string) (*Disk, error) {
	dir, err := os.MkdirTemp(parent, "millrace-disk-")
	if err != nil {
		return nil, err
	}
	d := &Disk{dir: dir, group: filepath.Join(groupsV2, filepath.Base(dir))}
	if _, err := os.Stat(groupsV1); err == nil {
		d.group = filepath.Join(groupsV1, filepath.Base(dir))
	}
	// In a session of its own the script does not get the signal of Ctrl-C.
	d.remover = exec.CommandContext(context.Background(), "setsid", "-w", "sh", "-c", removeScript, "sh", dir, d.group)
	d.remover.Stdout = &d.output
	if d.remove, err = d.remover.StdinPipe(); err == nil {
		err = d.remover.Start()
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	if err := d.mount(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Disk) mount() error {
	if _, err := run("sh", "-ec", mountScript, "sh", "12G", filepath.Join(d.dir, "below.img"), d.below()); err != nil {
		return err
	}
	if _, err := run("sh", "-ec", mountScript, "sh", "10G", filepath.Join(d.below(), "disk.img"), d.Path()); err != nil {
		return err
	}
	var err error
	d.device, err = run("findmnt", "-rno", "MAJ:MIN", d.Path())
	return err
}

func run(program string, args ...string) (string, error) {
	out, err := exec.CommandContext(context.Background(), program, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s for %s: %w: %s", program, args[len(args)-1], err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// Path returns the directory at which the disk is mounted.
func (d *Disk) Path() string { return filepath.Join(d.dir, "disk") }

func (d *Disk) below() string { return filepath.Join(d.dir, "below") }

// Stop stops the writes of the device, or lets them continue.
func (d *Disk) Stop(on bool) error { return freeze(d.below(), on) }

// Freeze stops each change of the file system, as a snapshot does, or lets the changes continue.
func (d *Disk) Freeze(on bool) error { return freeze(d.Path(), on) }

func freeze(path string, on bool) error {
	flag := "--unfreeze"
	if on {
		flag = "--freeze"
	}
	_, err := run("fsfreeze", flag, path)
	return err
}

// Throttle limits the writes of a process to so many a second. 0 lifts the limit.
func (d *Disk) Throttle(pid, writes int) error { return d.throttle(pid, "write", writes) }

// ThrottleReads limits the reads of a process to so many a second. 0 lifts the limit.
func (d *Disk) ThrottleReads(pid, reads int) error { return d.throttle(pid, "read", reads) }

// throttle limits the requests in one direction, which is read or write.
func (d *Disk) throttle(pid int, direction string, requests int) error {
	file, limit := "blkio.throttle."+direction+"_iops_device", strconv.Itoa(requests)
	if filepath.Dir(d.group) == groupsV2 {
		if requests == 0 {
			limit = "max"
		}
		file, limit = "io.max", direction[:1]+"iops="+limit
	}
	err := os.MkdirAll(d.group, 0o755)
	if err == nil {
		err = os.WriteFile(filepath.Join(d.group, file), []byte(d.device+" "+limit), 0o644)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(d.group, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o644)
	}
	if err != nil {
		return fmt.Errorf("a slow disk needs the controller blkio or io of control groups: %w", err)
	}
	return nil
}

// Close removes the disk with its data. The processes that use it must have ended.
func (d *Disk) Close() error {
	if err := errors.Join(d.remove.Close(), d.remover.Wait()); err != nil {
		return fmt.Errorf("remove the disk in %s: %w: %s", d.dir, err, &d.output)
	}
	return nil
}
