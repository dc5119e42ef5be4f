package logstate

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// OffsetCheckpoint maps directory names to offsets. docs/format.md has the layout of its file under
// "Offset checkpoints".
type OffsetCheckpoint map[string]int64

var errCheckpoint = errors.New("not a checkpoint of version 0")

// checkpointLines checks the version and the number of entries, and returns the lines after them.
// As in Kafka, an empty file has no entries, and lines may end with CR LF.
func checkpointLines(b []byte) ([][]byte, error) {
	if len(b) == 0 {
		return nil, nil
	}
	b = bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
	lines := bytes.Split(bytes.TrimSuffix(b, []byte("\n")), []byte("\n"))
	if len(lines) < 2 || string(lines[0]) != "0" {
		return nil, errCheckpoint
	}
	n, err := strconv.Atoi(string(lines[1]))
	if err != nil || n != len(lines)-2 {
		return nil, errCheckpoint
	}
	return lines[2:], nil
}

// ParseOffsetCheckpoint reads an offset checkpoint.
func ParseOffsetCheckpoint(b []byte) (OffsetCheckpoint, error) {
	lines, err := checkpointLines(b)
	if err != nil {
		return nil, err
	}
	c := make(OffsetCheckpoint, len(lines))
	for _, line := range lines {
		f := strings.Fields(string(line))
		if len(f) != 3 {
			return nil, fmt.Errorf("%w: line %q", errCheckpoint, line)
		}
		partition, err1 := strconv.ParseInt(f[1], 10, 32)
		offset, err2 := strconv.ParseInt(f[2], 10, 64)
		if err1 != nil || err2 != nil || partition < 0 {
			return nil, fmt.Errorf("%w: line %q", errCheckpoint, line)
		}
		c[DirName(f[0], int32(partition))] = offset
	}
	return c, nil
}

// Append writes the checkpoint, sorted by directory name. It leaves out names that are not names of
// partition directories.
func (c OffsetCheckpoint) Append(dst []byte) []byte {
	names := make([]string, 0, len(c))
	for name := range c {
		if _, _, ok := ParseDirName(name); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	dst = fmt.Appendf(dst, "0\n%d\n", len(names))
	for _, name := range names {
		topic, partition, _ := ParseDirName(name)
		dst = fmt.Appendf(dst, "%s %d %d\n", topic, partition, c[name])
	}
	return dst
}
