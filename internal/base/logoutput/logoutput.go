//go:build linux && !386 && !arm

// Package logoutput writes the log of the server to a reader that may be slow.
package logoutput

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/loglevel"
	"github.com/millrace/millrace/internal/base/sleep"
)

const (
	// queuedLogBytes limits the lines that wait for the reader of the log. Later lines are dropped.
	queuedLogBytes = 1 << 20
	// At the exit, the reader gets logPatience for each line, and logPatienceInAll for all of them.
	logPatience      = 150 * time.Millisecond
	logPatienceInAll = 2 * time.Second
	// A bulk line waits while more bytes than this are unread. A pipe takes 64 KiB.
	unreadBulkBytes = 16 << 10
	longestPause    = 250 * time.Millisecond // between two checks of the unread bytes
)

// Output writes the log of the server, and never waits for its reader. Event loops and holders
// of locks write log lines. A full pipe, a stalled socket or a stopped terminal would stop them
// all.
//
// A line is written at once if that needs no wait, so that it survives a crash of the process.
// Otherwise it waits in a queue for a goroutine.
type Output struct {
	file    *os.File
	regular bool // file is a regular file, which has no reader to wait for

	mu      sync.Mutex
	queue   [][]byte      // the first line is being written; a goroutine runs unless it is empty
	bytes   int           // number of bytes in queue
	dropped int           // lines that followed those in queue
	written chan struct{} // the channel has one value if the goroutine has written a line
}

// New returns the output to a file, which is usually stderr.
func New(file *os.File) *Output {
	info, err := file.Stat()
	return &Output{file: file, regular: err == nil && info.Mode().IsRegular(), written: make(chan struct{}, 1)}
}

// Logger returns a logger that writes text to o. Only calls with the context [loglevel.Bulk] wait for
// the reader, so that their lines cannot fill the queue.
func (o *Output) Logger() *slog.Logger { return slog.New(handler{slog.NewTextHandler(o, nil), o}) }

type handler struct {
	slog.Handler
	output *Output
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if ctx == loglevel.Bulk {
		h.output.awaitReader()
	}
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.output}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.output}
}

// awaitReader returns when the reader has almost caught up, or has gone. Bulk lines must not fill
// the pipe, because later lines would wait in memory, and be lost if the process ends. The kernel
// signals only that a pipe is not full, so this has to poll.
func (o *Output) awaitReader() {
	for pause := time.Millisecond; o.isBehind(); pause = min(2*pause, longestPause) {
		hasGone := true
		o.control(func(fd int) { hasGone = sleep.Poll(fd, 0, pause) == nil }) // only errors end the poll
		if hasGone {
			return
		}
	}
}

// isBehind reports whether the queue and the kernel together hold more than unreadBulkBytes. A few
// queued lines are normal, because every line for a terminal or a FIFO goes through the queue.
func (o *Output) isBehind() bool {
	if o.regular {
		return false
	}
	unread := 0
	o.control(func(fd int) {
		inPipe, _ := unix.IoctlGetInt(fd, unix.TIOCINQ) // a file that refuses a request counts as empty
		inSocket, _ := unix.IoctlGetInt(fd, unix.TIOCOUTQ)
		unread = max(inPipe, inSocket)
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes+unread > unreadBulkBytes
}

// Write takes whole lines. It reports no errors, because the broker runs without its log, too.
func (o *Output) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case len(o.queue) == 0:
		if rest := line[o.writeNow(line):]; len(rest) > 0 {
			o.enqueueLocked(rest)
			go o.drain()
		}
	case o.dropped > 0 || o.bytes+len(line) > queuedLogBytes:
		o.dropped++
	default:
		o.enqueueLocked(line)
	}
	return len(line), nil
}

func (o *Output) enqueueLocked(line []byte) {
	o.queue = append(o.queue, bytes.Clone(line))
	o.bytes += len(line)
}

// writeNow returns the number of bytes that it could write without a wait. RWF_NOWAIT leaves the
// flags of the descriptor alone, which other processes share. Terminals and the pipes of old
// kernels refuse it.
func (o *Output) writeNow(line []byte) (n int) {
	if o.regular {
		_, _ = o.file.Write(line) // a full disk loses the line
		return len(line)
	}
	o.control(func(fd int) {
		n, _ = unix.Pwritev2(fd, [][]byte{line}, -1, unix.RWF_NOWAIT) // drain tries again
	})
	return max(n, 0)
}

func (o *Output) control(f func(fd int)) {
	if raw, err := o.file.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // it fails only for a closed file
	}
}

// drain writes the queue, one line at a time. So other writers of a pipe do not split a line.
func (o *Output) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) > 0 {
		line := o.queue[0]
		o.mu.Unlock()
		_, _ = o.file.Write(line) // the reader may have gone
		o.mu.Lock()
		o.queue[0] = nil
		o.queue = o.queue[1:]
		o.bytes -= len(line)
		if o.dropped > 0 && o.bytes <= queuedLogBytes/2 {
			var note bytes.Buffer
			slog.New(slog.NewTextHandler(&note, nil)).Warn("log lines were dropped, because stderr was not read in time", "lines", o.dropped)
			o.enqueueLocked(note.Bytes())
			o.dropped = 0
		}
		select {
		case o.written <- struct{}{}:
		default:
		}
	}
	o.queue = nil
}

// Flush waits for the queued lines while the reader takes them. It reports whether all are written.
func (o *Output) Flush() bool {
	for end := time.Now().Add(logPatienceInAll); time.Now().Before(end); {
		o.mu.Lock()
		empty := len(o.queue) == 0
		o.mu.Unlock()
		if empty {
			return true
		}
		select {
		case <-o.written:
		case <-time.After(logPatience):
			if !o.HasRoom() { // otherwise only the goroutine is late
				return false
			}
		}
	}
	return false
}

// HasRoom reports whether a short message can be written without a wait.
func (o *Output) HasRoom() (room bool) {
	o.control(func(fd int) { room = sleep.Poll(fd, unix.POLLOUT, logPatience) == nil })
	return room
}
