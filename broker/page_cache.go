package broker

import (
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/segment"
)

// newCache returns the cache that millrace.page.cache.bytes asks for, or nil if it is switched off.
// memoryLimit is that of Options, and openLogs the result of mostOpenLogs.
func newCache(c *config.Config, memoryLimit, openLogs int64) *segment.Cache {
	bytes := int64(0)
	if c.IsNull(config.PageCacheBytes) {
		bytes = max(usableMemory(memoryLimit)/4, config.LeastPageCache)
	} else if bytes = c.Int64(config.PageCacheBytes); bytes < 0 {
		return nil
	}
	// The second descriptors come from the tenth that mostOpenLogs leaves free.
	return segment.NewCache(segment.CacheOptions{Bytes: bytes, DirectFiles: int(min(max(openLogs/50, 1), 256))})
}

// usableMemory returns the memory of the machine in bytes, or the limit of the process if that is
// lower.
func usableMemory(limit int64) int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return max(limit, 0)
	}
	machine := int64(info.Totalram) * int64(info.Unit)
	if limit > 0 {
		return min(limit, machine)
	}
	return machine
}
