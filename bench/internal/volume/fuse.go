//go:build linux

package volume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// The part of linux/fuse.h that a file system needs whose root is its only file.
const (
	opForget      = 2
	opGetattr     = 3
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opStatfs      = 17
	opRelease     = 18
	opFsync       = 20
	opInit        = 26
	opInterrupt   = 36
	opBatchForget = 42

	initFlags = 1<<0 | 1<<5 | 1<<15 | 1<<22 // ASYNC_READ, BIG_WRITES, ASYNC_DIO, MAX_PAGES
	openFlags = 1<<0 | 1<<6                 // DIRECT_IO, PARALLEL_DIRECT_WRITES

	inHeaderSize  = 40
	outHeaderSize = 16
	writeInSize   = 40
	statfsOutSize = 80
	maxWrite      = 1 << 20
)

type initOut struct {
	Major, Minor, MaxReadahead, Flags  uint32
	MaxBackground, CongestionThreshold uint16
	MaxWrite, TimeGranularity          uint32
	MaxPages                           uint16
	_                                  [34]byte
}

type attrOut struct {
	ValidSeconds, _, Inode, Size uint64
	_                            [44]byte
	Mode, Links                  uint32
	_                            [20]byte
}

type openOut struct {
	Handle   uint64
	Flags, _ uint32
}

var native = binary.NativeEndian

// disk serves the blocks of a volume from memory.
type disk struct {
	limiter
	blocks  []byte
	flushMu sync.Mutex // a disk flushes its cache for one request at a time
}

// Serve is the process that New starts. It responds to the FUSE requests on its standard input until
// the volume is removed. The capacity is in bytes, all of them in memory. With prefault it first
// touches that memory, so that no page fault delays a measured request.
func Serve(profileName string, capacity int, prefault bool) error {
	if err := Check(profileName); err != nil {
		return err
	}
	flags := unix.MAP_PRIVATE | unix.MAP_ANON
	if prefault {
		flags |= unix.MAP_POPULATE
	}
	blocks, err := unix.Mmap(-1, 0, capacity, unix.PROT_READ|unix.PROT_WRITE, flags)
	if err != nil {
		return fmt.Errorf("the volume needs %d GiB of memory: %w", capacity>>30, err)
	}
	random := rand.New(rand.NewPCG(rand.Uint64(), 0)) // each disk pauses at its own times
	d := &disk{limiter: limiter{profile: profiles[profileName], random: random}, blocks: blocks}
	ended := make(chan error, queueDepth)
	for range queueDepth {
		go func() { ended <- d.serve(unix.Stdin) }()
	}
	return <-ended
}

// serve responds to one request at a time.
func (d *disk) serve(fd int) error {
	request := make([]byte, inHeaderSize+writeInSize+maxWrite)
	header := make([]byte, outHeaderSize)
	for {
		n, err := unix.Read(fd, request)
		switch {
		case errors.Is(err, unix.ENODEV): // unmounted
			return nil
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return fmt.Errorf("read a FUSE request: %w", err)
		}
		opcode := native.Uint32(request[4:])
		if opcode == opForget || opcode == opBatchForget || opcode == opInterrupt {
			continue // these have no response
		}
		body, errno := d.handle(opcode, request[inHeaderSize:n])
		native.PutUint32(header, uint32(len(header)+len(body)))
		native.PutUint32(header[4:], -uint32(errno))
		copy(header[8:], request[8:16]) // the id of the request
		if _, err := unix.Writev(fd, [][]byte{header, body}); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("write a FUSE response: %w", err)
		}
	}
}

func (d *disk) handle(opcode uint32, in []byte) ([]byte, unix.Errno) {
	switch opcode {
	case opInit:
		return encode(initOut{Major: 7, Minor: 31, Flags: initFlags, MaxBackground: 128, CongestionThreshold: 96, MaxWrite: maxWrite, MaxPages: 256}), 0
	case opGetattr:
		return encode(attrOut{ValidSeconds: 3600, Inode: 1, Size: uint64(len(d.blocks)), Mode: unix.S_IFREG | 0o600, Links: 1}), 0
	case opOpen:
		return encode(openOut{Flags: openFlags}), 0
	case opStatfs:
		return make([]byte, statfsOutSize), 0
	case opRead:
		return d.await(in, d.read), 0
	case opWrite:
		written := copy(d.await(in, d.write), in[writeInSize:])
		return encode([]uint32{uint32(written), 0}), 0
	case opFsync:
		d.flushMu.Lock()
		defer d.flushMu.Unlock()
		sleepUntil(time.Now().Add(d.flush))
		return nil, 0
	case opRelease:
		return nil, 0
	}
	return nil, unix.ENOSYS
}

// await delays a read or a write as the profile demands, and returns its blocks. Both requests
// begin with a file handle, a position and a size.
func (d *disk) await(in []byte, latency time.Duration) []byte {
	capacity := uint64(len(d.blocks))
	from := min(native.Uint64(in[8:]), capacity)
	to := min(from+uint64(native.Uint32(in[16:])), capacity)
	begin := d.admit(time.Now(), int64(from), int(to-from))
	sleepUntil(d.completion(begin, latency))
	return d.blocks[from:to]
}

func encode(response any) []byte {
	body, err := binary.Append(nil, native, response)
	if err != nil {
		panic(err)
	}
	return body
}

// sleepUntil avoids Go's timers, which round up to a millisecond.
func sleepUntil(t time.Time) {
	const wakeUp = 50 * time.Microsecond
	for left := time.Until(t); left > wakeUp; left = time.Until(t) {
		duration := unix.NsecToTimespec(int64(left - wakeUp))
		_ = unix.Nanosleep(&duration, nil) // the loop repeats an interrupted sleep
	}
}
