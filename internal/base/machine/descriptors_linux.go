package machine

import (
	"math"
	"slices"

	"golang.org/x/sys/unix"
)

// OpenFiles returns the present limit of open files, or the largest possible one if it is unknown.
func OpenFiles() int {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// HasDescriptor reports whether the process can spare a descriptor for this use. It asks the kernel,
// so it also sees the descriptors of libraries and a limit that was changed at run time. Far from the
// limit that costs two system calls.
func (u Use) HasDescriptor() bool {
	limit := OpenFiles()
	n := u.leavesFree(limit)
	return highestAreFree(limit, n) || anyAreFree(n)
}

// highestAreFree reports whether the last n descriptors below the limit are free. The kernel hands
// them out last.
func highestAreFree(limit, n int) bool {
	var room [Partition * largestShare]unix.PollFd
	list := room[:n]
	for i := range list {
		list[i].Fd = int32(limit - 1 - i)
	}
	_, err := unix.Poll(list, 0)
	return err == nil && !slices.ContainsFunc(list, func(p unix.PollFd) bool { return p.Revents != unix.POLLNVAL })
}

// anyAreFree reports whether n descriptors are free. It finds each by making a duplicate of the
// standard input there, and holds only one at a time.
func anyAreFree(n int) bool {
	from := 0
	for range n {
		fd, err := unix.FcntlInt(0, unix.F_DUPFD_CLOEXEC, from)
		if err != nil {
			return err != unix.EMFILE && err != unix.EINVAL // other errors say nothing about the limit
		}
		_ = unix.Close(fd) // nothing was written
		from = fd + 1
	}
	return true
}
