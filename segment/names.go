package segment

import (
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// FS is the file system that holds the files. nil stands for that of the operating system.
type FS = vfs.FS

// Slice is a range of a log file that can be read until its Release.
type Slice = vfs.Slice

// Pin keeps the file of a Slice open.
type Pin = vfs.Pin

// Loan is a view of bytes of a Slice that are in a buffer of this process.
type Loan = vfs.Loan

// Types of the checks of batches.
type (
	// Epochs tells the leader epochs of a log.
	Epochs = batchcheck.Epochs
	// Step is a good batch, and the damage directly before it.
	Step = batchcheck.Step
	// Place is the offsets and the leader epoch of a batch.
	Place = batchcheck.Header
	// Range is a range of offsets.
	Range = batchcheck.Range
	// Piece is a part of a log for the repair of another copy of it.
	Piece = batchcheck.Piece
)

// These are the I/O scheduler of Options.Disk, and the types of its methods.
type (
	Disk           = iosched.Disk
	Disks          = iosched.Disks
	DiskKind       = iosched.Kind
	DiskClass      = iosched.Class
	DiskTurn       = iosched.Turn
	DiskStats      = iosched.Stats
	DiskClassStats = iosched.ClassStats
	DiskLoad       = iosched.Load
)
