package engine

import (
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// Cache limits the memory in which the records of logs are kept; see DirOptions.Cache.
type Cache = segment.Cache

// CacheStats describe a Cache.
type CacheStats = segment.CacheStats

// FS is the file system that holds the files. nil stands for that of the operating system.
type FS = vfs.FS

// Queue starts writes and does not wait for them; see Dir.StartCommit.
type Queue = vfs.Queue

// Write is one write of a Queue.
type Write = vfs.Write

// Slice is a range of a log file that can be read until its Release.
type Slice = vfs.Slice
