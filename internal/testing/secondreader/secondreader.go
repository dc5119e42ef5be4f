// Package secondreader tells which records a data directory has after a start. It is a second
// implementation of docs/format.md, against which tests and fuzz targets compare the broker.
//
// The package was written from that page alone, and imports no other package of Millrace. It is
// simple and slow: it reads whole files, uses no index, and writes nothing. If it disagrees with
// the broker, decide first what the page should say. Do not copy code from the broker to here.
package secondreader

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"io/fs"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// ID is the id of a topic or a directory. The zero value means "unknown".
type ID = [16]byte

// Directory is a data directory after steps 1 and 2 of the recovery.
type Directory struct {
	// TailLost means that unsynced data may be gone.
	TailLost bool
	// JournalDamaged means that the journal has a state that no crash leaves.
	JournalDamaged bool

	files   fs.FS
	bootTag uint32
	stop    previousStop
	slots   map[uint64]slot
	journal map[string][]journalEntry // entries by the name of the partition directory
}

type previousStop int

const (
	stopUnknown previousStop = iota
	stopClean
	stopKafka
	stopCrash
)

const ourMarker = `"millrace":\s*([0-9]+)\s*(}|$)`

var patterns sync.Map

// compiled returns a regular expression. None is compiled before its first use, because the binary
// links this package and must start quickly.
func compiled(pattern string) *regexp.Regexp {
	known, found := patterns.Load(pattern)
	if !found {
		known, _ = patterns.LoadOrStore(pattern, regexp.MustCompile(pattern))
	}
	return known.(*regexp.Regexp)
}

// Open reads the files that all logs of a directory share. bootID is that of the recovering system.
func Open(files fs.FS, bootID string) (*Directory, error) {
	d := &Directory{files: files, bootTag: bootTag(bootID)}
	id, version, err := directoryID(d.read("meta.properties"))
	if err != nil {
		return nil, fmt.Errorf("meta.properties: %w", err)
	}
	table := d.read("millrace-logs")
	header, valid := tableHeader(table)
	known := valid && header.directory == id

	marker, err := fs.ReadFile(files, ".kafka_cleanshutdown")
	hasMarker, ours := err == nil, compiled(ourMarker).FindSubmatch(marker)
	switch {
	case ours != nil && known && !header.running && string(ours[1]) == fmt.Sprint(header.starts):
		d.stop = stopClean
	case hasMarker && ours == nil:
		d.stop = stopKafka
	case known && header.running:
		d.stop = stopCrash
	}
	if d.slotsCount() {
		d.slots = tableSlots(table)
	}
	d.readJournal(id, version == "2")
	d.TailLost = d.stop == stopUnknown || header.lost || d.JournalDamaged ||
		(d.stop == stopCrash && !d.isPresentBoot(bootTag(header.bootID)))
	return d, nil
}

func (d *Directory) slotsCount() bool { return d.stop == stopClean || d.stop == stopCrash }

func (d *Directory) isPresentBoot(tag uint32) bool { return tag != 0 && tag == d.bootTag }

// read returns the content of a file, or nil if the file is missing.
func (d *Directory) read(name string) []byte {
	content, _ := fs.ReadFile(d.files, name)
	return content
}

// names returns the sorted names in a directory that match the pattern.
func (d *Directory) names(dirName, pattern string) (names []string) {
	entries, _ := fs.ReadDir(d.files, dirName)
	for _, entry := range entries {
		if compiled(pattern).MatchString(entry.Name()) {
			names = append(names, entry.Name())
		}
	}
	return names
}

// directoryID returns directory.id of meta.properties.
func directoryID(content []byte) (id ID, version string, err error) {
	values := map[string]string{}
	for line := range strings.Lines(string(content)) {
		key, value, _ := strings.Cut(line, "=")
		values[strings.TrimSpace(key)] = strings.ReplaceAll(strings.TrimSpace(value), `\`, "")
	}
	if v := values["version"]; v != "1" && v != "2" {
		return id, "", fmt.Errorf("unknown version %q", v)
	}
	if values["node.id"] == "" || values["cluster.id"] == "" {
		return id, "", errors.New("node.id or cluster.id is missing")
	}
	if text, found := values["directory.id"]; found {
		id, err = parseID(text)
	}
	return id, values["version"], err
}

func parseID(text string) (ID, error) {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(text) != 22 || len(raw) != len(ID{}) {
		return ID{}, fmt.Errorf("%q is not a uuid", text)
	}
	return ID(raw), nil
}

// CheckpointLines returns the entries of a checkpoint, each of which must have that many words.
func CheckpointLines(content []byte, words int) (entries [][]string, valid bool) {
	text := strings.TrimSuffix(strings.ReplaceAll(string(content), "\r\n", "\n"), "\n")
	lines := strings.Split(text, "\n")
	if len(lines) < 2 || lines[0] != "0" {
		return nil, len(content) == 0
	}
	if count, err := strconv.Atoi(lines[1]); err != nil || count != len(lines)-2 {
		return nil, false
	}
	for _, line := range lines[2:] {
		if entries = append(entries, strings.Fields(line)); len(entries[len(entries)-1]) != words {
			return nil, false
		}
	}
	return entries, true
}

// OffsetCheckpoint returns the offsets of a checkpoint by the names of partition directories. It
// returns nil for an invalid file.
func OffsetCheckpoint(content []byte) map[string]int64 {
	entries, valid := CheckpointLines(content, 3)
	if !valid {
		return nil
	}
	offsets := map[string]int64{}
	for _, words := range entries {
		partition, errPartition := strconv.ParseInt(words[1], 10, 32)
		offset, errOffset := strconv.ParseInt(words[2], 10, 64)
		if errPartition != nil || errOffset != nil || partition < 0 {
			return nil
		}
		offsets[dirName(words[0], int32(partition))] = max(offset, 0)
	}
	return offsets
}

func dirName(topic string, partition int32) string {
	return fmt.Sprintf("%s-%d", topic, partition)
}

func idsMatch(a, b ID) bool { return a == b || a == ID{} || b == ID{} }

func hashFNV(text string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(text))
	return max(h.Sum64(), 1)
}

func bootTag(bootID string) uint32 {
	if bootID == "" {
		return 0
	}
	return max(uint32(hashFNV(bootID)), 1)
}

func crc32c(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func u16(b []byte, at int) uint16 { return binary.BigEndian.Uint16(b[at:]) }
func u32(b []byte, at int) uint32 { return binary.BigEndian.Uint32(b[at:]) }
func u64(b []byte, at int) uint64 { return binary.BigEndian.Uint64(b[at:]) }
func i32(b []byte, at int) int64  { return int64(int32(u32(b, at))) }
func i64(b []byte, at int) int64  { return int64(u64(b, at)) }
