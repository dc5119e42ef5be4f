package segment

import "github.com/millrace/millrace/internal/vfs"

// FS is the file system that holds the files. nil stands for that of the operating system.
type FS = vfs.FS

// Slice is a range of a log file that can be read until its Release.
type Slice = vfs.Slice

// Pin keeps the file of a Slice open.
type Pin = vfs.Pin

// Loan is a view of bytes of a Slice that are in a buffer of this process.
type Loan = vfs.Loan
