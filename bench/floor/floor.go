// Package floor is a minimal broker. It shows the best results that a broker for Kafka's protocol
// could reach on this machine. One epoll loop on one thread reads produce requests, checks the CRC
// of each batch, writes it to a file and responds. All responses of a wake-up are sent together.
// The other APIs that a benchmark needs are supported, so a benchmark runs unchanged and verifies
// every record.
//
// There is no replication, retention, durability or recovery, and a faulty client may delay others.
//
// The variants differ in how records are written and sent. Compare a broker with the best of them.
package floor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// Variants combine a way to write with a way to send, such as "pwrite+sendfile".
//
//   - pwrite: read into a buffer, then write to a growing file with pwrite.
//   - copy: read into a buffer, then copy to a mapped file. Another thread prefaults its pages.
//   - direct: read large batches from the socket into the mapped file. Small ones use copy.
//   - sendfile: send fetched records with sendfile.
//   - mapping: send fetched records from a mapped file with sendmsg.
var Variants = []string{
	"pwrite+sendfile", "copy+sendfile", "direct+sendfile",
	"pwrite+mapping", "copy+mapping", "direct+mapping",
}

// Options configures Serve.
type Options struct {
	Variant string // one of Variants; default: the first
	Dir     string // directory for the files, which are deleted at the end; default: os.TempDir

	files int // size of a partition's files; default: depends on the number of partitions
}

// variant is a parsed element of Variants.
type variant struct {
	mapped   bool // write to a mapped file
	direct   bool
	sendfile bool
	files    int // value of Options.files
}

func (o Options) variant() (variant, error) {
	o.Variant = cmp.Or(o.Variant, Variants[0])
	for _, v := range Variants {
		if v == o.Variant {
			write, send, _ := strings.Cut(v, "+")
			return variant{mapped: write != "pwrite", direct: write == "direct", sendfile: send == "sendfile", files: o.files}, nil
		}
	}
	return variant{}, fmt.Errorf("unknown variant %q: use one of %s", o.Variant, strings.Join(Variants, ", "))
}

// Serve serves the connections of the listener until ctx ends. It then returns nil. It always
// closes the listener.
func Serve(ctx context.Context, listener net.Listener, o Options) error {
	defer listener.Close()
	h, err := o.variant()
	if err != nil {
		return err
	}
	tcp, ok := listener.(*net.TCPListener)
	if !ok {
		return fmt.Errorf("the minimal reference broker needs a TCP listener, not %s", listener.Addr().Network())
	}
	dir, err := os.MkdirTemp(o.Dir, "millrace-floor-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file, err := tcp.File()
	if err != nil {
		return err
	}
	defer file.Close()
	l, err := newLoop(int(file.Fd()), tcp.Addr().(*net.TCPAddr), dir, h)
	if err != nil {
		return err
	}
	defer l.close()
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		l.wake()
		close(ended)
	})
	runtime.LockOSThread()
	err = l.run(func() bool { return ctx.Err() != nil })
	runtime.UnlockOSThread()
	if !stop() {
		<-ended // wake may still be running, and must not use a closed loop
	}
	return err
}

// errClosed closes a connection that its client has ended.
var errClosed = errors.New("connection closed")

// try repeats a system call after an interruption. The Go scheduler interrupts threads with
// signals.
func try(call func() (int, error)) (int, error) {
	for {
		n, err := call()
		if err != unix.EINTR {
			return n, err
		}
	}
}
