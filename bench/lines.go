package bench

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
)

// Limits of the files with values, which the generator keeps in memory.
const (
	largestValueFile = 64 << 20
	mostLines        = 1_000_000
)

// readValueFile returns the bytes of a file with values.
func readValueFile(what, path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s file: %w", what, err)
	}
	defer f.Close()
	// The file is read again for each run, which a pipe does not allow.
	if info, err := f.Stat(); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s file %s is not a regular file", what, path)
	}
	data, err := io.ReadAll(io.LimitReader(f, largestValueFile+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s file: %w", what, err)
	case len(data) == 0:
		return nil, fmt.Errorf("%s file %s is empty", what, path)
	case len(data) > largestValueFile:
		return nil, fmt.Errorf("%s file %s is larger than %d MiB; use a part of it", what, path, largestValueFile>>20)
	}
	return data, nil
}

// readLines returns the lines of a payload file in UTF-8, without line ends and empty lines. It
// also returns the distribution of their sizes.
func readLines(path string) ([]string, *sizes, error) {
	data, err := readValueFile("payload", path)
	if err != nil {
		return nil, nil, err
	}
	text, err := textfile.ReadFrom(bytes.NewReader(data), path)
	if err != nil {
		return nil, nil, fmt.Errorf("payload file: %w; --data file:PATH sends the bytes of any file", err)
	}
	var lines []string
	d, total := &sizes{}, 0
	for line := range strings.SplitSeq(text, "\n") {
		if strings.TrimSpace(line) == "" {
			continue
		}
		if len(lines) == mostLines {
			return nil, nil, fmt.Errorf("payload file %s has more than %d lines; use a part of it", path, mostLines)
		}
		lines = append(lines, line)
		total = total + len(line)
		d.largest = max(d.largest, len(line))
	}
	if len(lines) == 0 {
		return nil, nil, fmt.Errorf("payload file %s has only empty lines; give one value a line", path)
	}
	d.mean = float64(total) / float64(len(lines))
	return lines, d, nil
}

// nextLine returns the next line of the payload file. The first line follows the last one.
func (w *workload) nextLine() string {
	line := w.lines[w.line]
	w.line = (w.line + 1) % len(w.lines)
	return line
}

// takeLines restricts the workload to one of several equal parts of the payload file.
func (w *workload) takeLines(part, parts int) {
	if n := len(w.lines); n >= parts {
		w.lines = w.lines[n*part/parts : n*(part+1)/parts]
	}
}
