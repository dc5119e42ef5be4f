// Package machine tells what the machine grants this process: memory, file descriptors and system
// calls.
package machine

// Use is a purpose for which the process keeps a file descriptor open for a long time.
//
// All uses draw on the one limit of open files, so a node can have many partitions or many clients.
// Each use stops while some descriptors are still free, and the less urgent ones stop earlier. The
// last descriptors thus remain for work that must not fail halfway, such as a sync or a roll. The
// value of a Use is the number of shares that it leaves free.
type Use int

// The uses, from the most urgent one.
const (
	NodeConnection   Use = 2
	HTTPConnection   Use = 3
	ClientConnection Use = 4
	OldSegment       Use = 6
	Partition        Use = 8
)

// leavesFree returns the number of descriptors that a use leaves free below a limit.
func (u Use) leavesFree(limit int) int { return int(u) * min(max(limit/64, 2), largestShare) }

const largestShare = 64
