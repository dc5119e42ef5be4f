package backup

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// A state is an earlier manifest. Its file has two gzip members, so zcat prints both:
//
//	1  a line "BYTES NAME" for each file with batches that the manifest needs
//	2  the manifest on one line
//
// Each call of Save must know the files of all states. The first member gives them without the
// cost of decoding dozens of manifests. The name has a checksum of the whole file, so the call
// still notices damage in the second member.
type state struct {
	name   string
	number int // rises with each state, also if the clock goes back
	moment time.Time
	sum    string // beginning of the checksum of the manifest
	digest string // beginning of the checksum of the file
}

const (
	statesFolder = "states/"
	momentLayout = "20060102T150405.000Z"
	sumDigits    = 16

	printedMomentLayout = "2006-01-02T15:04:05.000Z"

	stateHint = "take the file from another copy of this backup, or delete it; millrace backup removes nothing until then"
)

var stateName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^states/(\d{10})-(\d{8}T\d{6}\.\d{3}Z)-([0-9a-f]{16})-([0-9a-f]{16})\.gz$`)
})

func parseState(name string) (_ state, ok bool) {
	part := stateName().FindStringSubmatch(name)
	if part == nil {
		return state{}, false
	}
	number, _ := strconv.Atoi(part[1]) // ten digits fit
	moment, err := time.Parse(momentLayout, part[2])
	return state{name, number, moment, part[3], part[4]}, err == nil
}

// holds reports whether the state is a copy of a manifest. m may be nil.
func (s state) holds(m *manifest) bool { return m != nil && strings.HasPrefix(m.sum, s.sum) }

// listStates returns the states in the order in which they were written. Files with other names
// are not states.
func (f *folder) listStates() (states []state, err error) {
	names, err := f.namesIn(statesFolder)
	slices.Sort(names)
	for _, name := range names {
		if s, ok := parseState(name); ok {
			states = append(states, s)
		}
	}
	return states, err
}

// earlierThan returns the states without a copy of the present manifest. A call leaves such a copy if it
// is killed before it has replaced the manifest.
func earlierThan(m *manifest, states []state) []state {
	return slices.DeleteFunc(slices.Clone(states), func(s state) bool { return s.holds(m) })
}

// encodeState returns the name and the content of the state for a manifest that was read from its
// file. The manifest keeps its checksum, from which the ids of a restored cluster are derived.
func encodeState(m *manifest, number int) (state, []byte) {
	files := map[string]int64{}
	m.addFiles(files)
	// Writes to memory do not fail.
	var data bytes.Buffer
	zip := gzip.NewWriter(&data)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		_, _ = fmt.Fprintln(zip, files[name], name)
	}
	_ = zip.Close()
	zip.Reset(&data)
	line := json.NewEncoder(zip)
	line.SetEscapeHTML(false) // the checksum covers the body as it is
	_ = line.Encode(envelope{m.schema(), m.sum, m.body})
	_ = zip.Close()

	s := state{number: number, moment: m.Moment, sum: m.sum[:sumDigits], digest: checksum(data.Bytes())[:sumDigits]}
	s.name = fmt.Sprintf("%s%010d-%s-%s-%s.gz", statesFolder, s.number, s.moment.UTC().Format(momentLayout), s.sum, s.digest)
	return s, data.Bytes()
}

// addStateFiles adds the files in the first member of a state to used, as manifest.addFiles does.
func addStateFiles(data []byte, used map[string]int64) error {
	zip, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return err
	}
	zip.Multistream(false)
	lines := bufio.NewScanner(io.LimitReader(zip, maxManifestBytes))
	for lines.Scan() {
		number, name, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		size, err := strconv.ParseInt(string(number), 10, 64)
		if err != nil {
			return errors.New("its list of files is not valid")
		}
		if size > used[string(name)] {
			used[string(name)] = size
		}
	}
	return lines.Err()
}

// decodeState returns the manifest in the second member of a state.
func decodeState(data []byte) (*manifest, error) {
	zip, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(zip, maxManifestBytes))
	if err != nil {
		return nil, err
	}
	text = bytes.TrimSpace(text)
	return decodeManifest(text[bytes.LastIndexByte(text, '\n')+1:])
}

// refusedState is the error for a state that the bucket or the file system refuses to return, for
// example for lack of a permission. The state may be intact, so nobody is advised to delete it.
type refusedState struct{ error }

func (e refusedState) Unwrap() error { return e.error }

// loadState returns the file of a state after a check of its checksum. A lasting failure to read it
// is a refusedState or counts as damage, so that it does not keep Save from making new backups.
func (f *folder) loadState(s state) ([]byte, error) {
	data, err := f.readFile(s.name)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, context.Canceled), objstore.Temporary(err), isProblem(err):
		return nil, err
	case errors.Is(err, fs.ErrPermission), errors.As(err, new(*objstore.Error)):
		return nil, refusedState{fmt.Errorf("the earlier state %s cannot be read: %w", f.locate(s.name), err)}
	case err != nil:
		return nil, problem("damaged", stateHint, "%s cannot be read: %v", f.locate(s.name), err)
	case !strings.HasPrefix(checksum(data), s.digest):
		return nil, f.explainState(s, errors.New("its checksum does not match"))
	}
	return data, nil
}

// readState returns the manifest of a state, as openFolder returns the present one. The error is
// fs.ErrNotExist if a call of Save has removed the state since it was listed.
func (f *folder) readState(s state) (*manifest, error) {
	data, err := f.loadState(s)
	if err != nil {
		return nil, err
	}
	m, err := decodeState(data)
	if err == nil {
		m.isEarlier = true
		err = m.prepareForReading()
	}
	return m, f.explainState(s, err)
}

// visitStates calls each for the states that still exist. A state that cannot be decoded has a nil
// manifest and an error. A refusedState is skipped, and noted in the folder. Only one manifest is
// in memory at a time.
func (f *folder) visitStates(states []state, each func(s state, m *manifest, damage error) error) error {
	for _, s := range states {
		m, err := f.readState(s)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case errors.As(err, new(refusedState)):
			f.refused = err
			continue
		case isProblem(err):
			err = each(s, nil, err)
		case err == nil:
			err = each(s, m, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// explainState adds the remedy to an error in the content of a state.
func (f *folder) explainState(s state, err error) error {
	if err == nil || errors.Is(err, errNewer) {
		return f.explain(s.name, err)
	}
	return problem("damaged", stateHint, "%s is damaged: %v", f.locate(s.name), err)
}
