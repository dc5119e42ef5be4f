//go:build !386 && !arm

package brokertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// forbidFlag is the first argument of a test binary that runs as the wrapper of Forbid.
const forbidFlag = "-forbid-system-call"

var forbiddable = map[string]uint32{
	"io_setup": unix.SYS_IO_SETUP, "io_submit": unix.SYS_IO_SUBMIT, "syncfs": unix.SYS_SYNCFS,
	"mincore": unix.SYS_MINCORE, "sendfile": unix.SYS_SENDFILE, "fadvise64": unix.SYS_FADVISE64,
}

// Forbid makes a call of forbiddable fail with EPERM from the next start on, as the seccomp policy of
// a container may do. The test binary installs the filter, so its TestMain must call RunWrapper.
func (n *Node) Forbid(call string) *Node {
	n.T.Helper()
	self, err := os.Executable()
	n.check(err)
	n.Command = append([]string{self, forbidFlag, call}, n.Command...)
	return n
}

// RunWrapper replaces the process by a node, if it was started for Forbid. Otherwise it returns.
func RunWrapper() {
	if len(os.Args) < 4 || os.Args[1] != forbidFlag {
		return
	}
	fmt.Fprintln(os.Stderr, "the wrapper of the test has failed:", execWithout(os.Args[2], os.Args[3:]))
	os.Exit(1)
}

// execWithout returns only after an error.
func execWithout(call string, command []string) error {
	number, ok := forbiddable[call]
	if !ok {
		return fmt.Errorf("%q is not among the calls that a test can forbid", call)
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // the new program inherits the filter of this thread
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return os.NewSyscallError("seccomp", errno)
	}
	return os.NewSyscallError("execve", unix.Exec(command[0], command, os.Environ()))
}

// NoAIO is in the message of a node that cannot set up Linux AIO.
const NoAIO = "Linux AIO is not available"

// HasAIO reports whether the process has set up Linux AIO. It does that under its first light load.
func (n *Node) HasAIO() bool {
	maps, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", n.Cmd.Process.Pid)) // the process may have ended
	return strings.Contains(string(maps), "/[aio]")
}

// SkipWithoutAIO skips a test if the machine has no Linux AIO, or no direct writes in dir.
func SkipWithoutAIO(t testing.TB, dir string) {
	t.Helper()
	var context uintptr
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&context)), 0); errno != 0 {
		t.Skip("SKIPPED: the machine has no Linux AIO: ", errno)
	}
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, context, 0, 0) // the handle is valid
	name := filepath.Join(dir, "probe")
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|unix.O_DIRECT, 0o644)
	if errors.Is(err, unix.EINVAL) {
		t.Skip("SKIPPED: the file system has no O_DIRECT: ", err)
	}
	if err == nil {
		err = errors.Join(f.Close(), os.Remove(name))
	}
	if err != nil {
		t.Fatal(err)
	}
}
