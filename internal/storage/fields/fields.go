// Package fields divides a file of a data directory into its fields, with the names that
// docs/format.md gives them. Each byte belongs to exactly one field, also in a damaged file.
//
// The package describes bytes and decides nothing. The decoders that a broker uses are in the
// packages that own the files.
package fields

import (
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/millrace/millrace/wire/record"
)

// Field is a range of a file with one meaning.
type Field struct {
	Position int
	Bytes    []byte // a view of the content
	Name     string
	Value    string // printable; empty if the bytes have no value, as in padding
	Problem  string // why the field is invalid, or ""
}

// Part is a series of fields that belong together, such as the header of a batch.
type Part struct {
	Name   string
	Depth  int // number of parts that contain this one
	Fields []Field
	Note   string // a remark that is not damage
	// Batch is the complete batch of format 2 that the part belongs to, or nil. Its checksum may be
	// wrong.
	Batch record.Batch
	// Folder is the name of the partition directory for the parts inside an entry of the journal.
	Folder string
}

// Names of the parts that callers treat specially.
const (
	BatchPart   = "batch"
	MessagePart = "message" // a complete entry of format 0 or 1
	UnusedPart  = "unused"
)

// Kind is the format of a file.
type Kind int

// The kinds of files. Walk reads all but the first three.
const (
	Unknown Kind = iota
	Secret       // keys and passwords
	Space        // the file only holds space or a lock
	Text
	Log
	OffsetIndex
	TimeIndex
	TxnIndex
	AbortSums
	Snapshot
	Producers
	Table
	Journal
	Ballot
	MetadataSnapshot
)

var (
	journalName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^millrace-journal-[0-9a-fA-F]{16}$`) })
	// furtherSuffixes matches the end of the name of a temporary or kept file.
	furtherSuffixes = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(\.(tmp|repaired|part|spare|cut|cleaned|swap|old|deleted|damaged|[0-9]+))+$`)
	})
)

// KindOf returns the format of a file by its name. A temporary or kept file has the format of the
// file that it stands for.
func KindOf(path string) Kind {
	name := furtherSuffixes().ReplaceAllString(filepath.Base(path), "")
	switch name {
	case "millrace-logs":
		return Table
	case "millrace-quorum":
		return Ballot
	case "millrace-aborts":
		return AbortSums
	case ".lock", "millrace-ballast", "millrace-grown", "millrace-lost-journal", "millrace-trash":
		return Space
	case "client.properties", "client.librdkafka", "client.env":
		return Secret
	case "meta.properties", ".kafka_cleanshutdown", "partition.metadata", "leader-epoch-checkpoint", "millrace-compaction", "millrace-owner", "quorum-state",
		"millrace-segments", "millrace-epochs", "millrace-losses", "millrace-kept", "millrace-clock", "millrace-refetch", "millrace-voters",
		"millrace-given-up", "millrace-repair", "millrace-address":
		return Text
	}
	switch {
	case strings.HasPrefix(name, "millrace-secure-"):
		return Secret
	case strings.HasPrefix(name, "millrace-reserve-"), strings.HasPrefix(name, "millrace-needed-"), strings.HasPrefix(name, "millrace-lost-end-"),
		strings.HasPrefix(name, "millrace-lowered-"):
		return Space
	case strings.HasSuffix(name, "-offset-checkpoint"):
		return Text
	case journalName().MatchString(name):
		return Journal
	}
	switch filepath.Ext(name) {
	case ".log", ".torn":
		return Log
	case ".index":
		return OffsetIndex
	case ".timeindex":
		return TimeIndex
	case ".txnindex":
		return TxnIndex
	case ".snapshot":
		return Snapshot
	case ".producers":
		return Producers
	case ".checkpoint":
		return MetadataSnapshot
	}
	return Unknown
}

// IsLeftOver reports whether a file is a temporary or a kept one. A broker does not read it, and
// it is often incomplete or damaged by its nature.
func IsLeftOver(path string) bool {
	name := filepath.Base(path)
	suffixes := furtherSuffixes().FindString(name)
	return (suffixes != "" && suffixes != ".swap") || strings.HasSuffix(name, ".torn")
}

// Walk calls fn for the parts of a file in their order, and returns the first error of fn. The path
// tells the format. A part is valid during the call.
func Walk(path string, content []byte, fn func(*Part) error) error {
	w := &walker{b: content, end: len(content), fn: fn, searchBudget: searchFactor * len(content)}
	switch KindOf(path) {
	case Text:
		w.text()
	case Log:
		w.metadata = filepath.Base(filepath.Dir(path)) == metadataDirName
		w.batches()
	case OffsetIndex:
		w.index(8, i32("relativeOffset"), i32("position"))
	case TimeIndex:
		w.index(12, i64("timestamp"), i32("relativeOffset"))
	case TxnIndex:
		w.index(34, i16("version"), i64("producerId"), i64("firstOffset"), i64("lastOffset"), i64("lastStable"))
	case AbortSums:
		w.abortSums()
	case Snapshot:
		w.snapshot()
	case Producers:
		w.producers()
	case Table:
		w.table()
	case Journal:
		w.journal()
	case Ballot:
		w.ballot()
	case MetadataSnapshot:
		w.metadataSnapshot()
	}
	w.rest("these bytes belong to no field")
	w.flush()
	return w.err
}
