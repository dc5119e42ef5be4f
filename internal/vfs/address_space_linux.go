package vfs

import (
	"fmt"
	"math"
	"math/bits"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// addressSpace divides the virtual addresses of the process. A segment that takes appends is mapped
// at its final size, by default 1 GiB, and a Raspberry Pi has only 512 GiB of addresses. Optional
// mappings therefore stop at half of the space, which leaves room for the indexes. All mappings stop
// at three quarters, because Go's runtime ends the process if its heap cannot grow. For the same
// reason, the number of mappings stays below vm.max_map_count.
type addressSpace struct {
	size   int64
	mapped atomic.Int64

	maxCount int64
	count    atomic.Int64
}

var addresses = sync.OnceValue(func() *addressSpace {
	limit := MaxMapCount()
	forRuntime := max(limit/32, min(256, limit/2))
	return &addressSpace{size: freeAddresses(), maxCount: limit - forRuntime}
})

// MaxMapCount returns vm.max_map_count, or the largest possible value if it is unknown.
func MaxMapCount() int64 {
	limit := int64(math.MaxInt32)
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count")
	_, _ = fmt.Sscan(string(text), &limit)
	return limit
}

// Mappings returns the number of files that the process has mapped, and the number at which
// File.Map fails with ENOMEM.
func Mappings() (used, most int64) { return addresses().count.Load(), addresses().maxCount }

// freeAddresses returns the bytes of address space that the kernel and ulimit -v leave the process.
func freeAddresses() int64 {
	size := int64(1) << 38 // the least of any 64-bit Linux
	// The kernel places a new mapping near the top of the space.
	if b, err := unix.Mmap(-1, 0, pageSize, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS); err == nil {
		size = max(size, 1<<bits.Len64(uint64(uintptr(unsafe.Pointer(&b[0])))))
		_ = unix.Munmap(b) // the range is valid
	}
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_AS, &limit) != nil || limit.Cur >= uint64(size) {
		return size
	}
	var usedPages int64
	text, _ := os.ReadFile("/proc/self/statm") // without the file, the whole limit counts as free
	_, _ = fmt.Sscan(string(text), &usedPages)
	return int64(limit.Cur) - usedPages*int64(pageSize)
}

// chargesMappings reports whether a private mapping counts as memory at its full size, as it does with
// vm.overcommit_memory=2 or ulimit -d. Go's runtime would end the process when that memory is used up.
var chargesMappings = sync.OnceValue(func() bool {
	var limit unix.Rlimit
	mode, _ := os.ReadFile("/proc/sys/vm/overcommit_memory") // without the file, the default applies
	return string(mode) == "2\n" || unix.Getrlimit(unix.RLIMIT_DATA, &limit) != nil || limit.Cur != unix.RLIM_INFINITY
})

// mapFile makes a mapping, or returns ENOMEM if its share of the space is used up.
func (a *addressSpace) mapFile(fd int, n int64, prot, flags int, optional bool) (b []byte, err error) {
	most := a.size / 4 * 3
	if optional {
		most = a.size / 2
	}
	maxCount := a.maxCount
	if prot&unix.PROT_WRITE == 0 {
		maxCount -= maxCount / 64 // readers must not take the mappings that the next rolls need
	}
	err = unix.ENOMEM
	if mapped, count := a.mapped.Add(n), a.count.Add(1); mapped <= most && count <= maxCount {
		b, err = unix.Mmap(fd, 0, int(n), prot, flags)
	}
	if err != nil {
		a.release(n)
	}
	return b, err
}

// release returns the share of a mapping of n bytes.
func (a *addressSpace) release(n int64) {
	a.mapped.Add(-n)
	a.count.Add(-1)
}

// unmapped takes the place of an optional mapping. It still knows which pages are cached, so that an
// event loop does not wait for the disk.
type unmapped struct{ fd int }

func (unmapped) Bytes() []byte { return nil }
func (unmapped) Unmap() error  { return nil }

// Resident maps the range for a moment. If that fails, the range counts as not cached.
func (u unmapped) Resident(off, n int) bool {
	start := off &^ (pageSize - 1)
	length := off + n - start
	p, err := unix.MmapPtr(u.fd, int64(start), nil, uintptr(length), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return n == 0
	}
	window := osMapping{b: unsafe.Slice((*byte)(p), length)}
	resident := window.Resident(off-start, n)
	_ = unix.MunmapPtr(p, uintptr(length)) // the range is valid
	return resident
}
