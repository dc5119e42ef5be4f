package broker

import (
	"os"
	"runtime/debug"

	"github.com/millrace/millrace/internal/base/cgroup"
	"github.com/millrace/millrace/internal/base/machine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/segment"
)

// newCache returns the cache that millrace.page.cache.bytes asks for, or nil if it is switched off.
// memoryLimit is that of Options, and openLogs the result of mostOpenLogs.
func newCache(c *config.Config, memoryLimit, openLogs int64) *segment.Cache {
	bytes := int64(0)
	if c.IsNull(config.PageCacheBytes) {
		bytes = max(machine.UsableMemory(memoryLimit)/4, config.LeastPageCache)
	} else if bytes = c.Int64(config.PageCacheBytes); bytes < 0 {
		return nil
	}
	cache := segment.NewCache(segment.CacheOptions{
		Bytes:       bytes,
		BufferBytes: mostBuffers(bytes, memoryLimit),
		// The second descriptors come from the tenth that mostOpenLogs leaves free.
		DirectFiles: int(min(max(openLogs/50, 1), 256)),
	})
	cache.SetClock(recorder.Now)
	return cache
}

// mostBuffers returns the limit of the write buffers in bytes. Unlike the page cache they cannot be
// reclaimed, so no budget raises them above an eighth of the memory. They lie outside of Go's heap,
// whose limit is three quarters of the memory unless GOMEMLIMIT says otherwise.
func mostBuffers(budget, memoryLimit int64) int64 {
	most := debug.SetMemoryLimit(-1) / 6
	if usable := machine.UsableMemory(memoryLimit); usable > 0 {
		most = min(most, usable/8)
	}
	return min(budget/2, max(most, config.LeastPageCache/2))
}

// cacheMemoryLimit returns the limit for newCache. A program that embeds a node seldom passes the
// limit of its container.
func (o *Options) cacheMemoryLimit() int64 {
	if o.MemoryLimit == 0 && o.Shared {
		return cgroup.Read(os.DirFS("/")).MemoryBytes
	}
	return o.MemoryLimit
}
