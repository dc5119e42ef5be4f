//go:build linux

package fields_test

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

const (
	journal = "millrace-journal-0000000000000001"
	segment = "00000000000000000000.log"
	image   = "00000000000000000001-0000000001.checkpoint"
)

// samples returns intact files of each kind by their names. Brokers wrote those in testdata.
func samples(t *testing.T) map[string][]byte {
	dir := filepath.Join(t.TempDir(), "logs")
	if err := inspect.Synth(vfs.OS, dir, 1, nil); err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for _, root := range []string{dir, "testdata"} {
		if err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() && fields.KindOf(path) != fields.Space {
				files[strings.TrimPrefix(path, root+"/")], err = os.ReadFile(path)
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	one := meta.AppendRecord(nil, meta.ClusterRecord{ID: "a\x1b[2Jb"})
	b := slices.Concat([]byte("MRMETA\x00\x01"), make([]byte, 11), []byte{1, byte(len(one))}, one)
	b = binary.BigEndian.AppendUint32(b, record.CRC32C(b))
	if _, err := meta.DecodeSnapshot(b); err != nil {
		t.Fatal(err)
	}
	header := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte("MRQSNAP\x01"), 1), 1)
	files[image] = slices.Concat(binary.BigEndian.AppendUint32(header, record.CRC32C(header)), b)
	return files
}

// walk returns the fields of a file, after it has checked that they cover each byte once.
func walk(t *testing.T, name string, content []byte) (all, invalid []fields.Field) {
	t.Helper()
	at := 0
	err := fields.Walk(name, content, func(p *fields.Part) error {
		for _, f := range p.Fields {
			if f.Position != at || !bytes.HasPrefix(content[at:], f.Bytes) || f.Name == "" || p.Name == "" {
				t.Fatalf("%s: at position %d comes %+v", name, at, f)
			}
			if strings.ContainsFunc(f.Value+f.Problem, func(r rune) bool { return r < ' ' || (r >= 0x7f && r < 0xa0) }) {
				t.Fatalf("%s: control characters in %q, %q", name, f.Value, f.Problem)
			}
			at += len(f.Bytes)
			all = append(all, f)
			if f.Problem != "" {
				invalid = append(invalid, f)
			}
		}
		return nil
	})
	if err != nil || at != len(content) {
		t.Fatalf("%s: the fields have %d of %d bytes, %v", name, at, len(content), err)
	}
	return all, invalid
}

func TestIntactFilesHaveTheFieldsOfThePage(t *testing.T) {
	page, err := os.ReadFile("../../../docs/format.md")
	if err != nil {
		t.Fatal(err)
	}
	// The page describes these in words.
	names := map[string]bool{"zeros": true, "padding": true, "text": true, "compressedRecords": true, "recordLength": true,
		"keyVersion": true, "type": true, "valueVersion": true}
	kinds := map[fields.Kind]bool{}
	for name, content := range samples(t) {
		kinds[fields.KindOf(name)] = true
		all, invalid := walk(t, name, content)
		if len(invalid) > 0 {
			t.Errorf("%s: %s at %d: %s", name, invalid[0].Name, invalid[0].Position, invalid[0].Problem)
		}
		for _, f := range all {
			if !names[f.Name] && !bytes.Contains(page, []byte("`"+f.Name+"`")) {
				t.Errorf("%s: docs/format.md has no field %s", name, f.Name)
			}
			names[f.Name] = true
		}
	}
	for kind := fields.Text; kind <= fields.MetadataSnapshot; kind++ {
		if !kinds[kind] && kind != fields.AbortSums { // the sample logs are too small for millrace-aborts
			t.Errorf("no sample of kind %d", kind)
		}
	}
}

func TestEachByteOfADamagedFileHasAField(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	files := samples(t)
	files["millrace-aborts"] = append([]byte("MRab"), make([]byte, 52)...)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for range effort.Pick(40, 4000) {
			b := slices.Clone(files[name][:min(len(files[name]), 9000)])
			for n := r.IntN(4); n > 0 && len(b) > 0; n-- {
				at := r.IntN(min(len(b), 1<<r.IntN(14))) // most fields are near the start
				b[at] = []byte{0, 1, 0x7f, 0x80, 0xff, byte(r.Uint32())}[r.IntN(6)]
			}
			if r.IntN(2) == 0 {
				b = b[:r.IntN(min(len(b), 1<<r.IntN(14))+1)]
			}
			walk(t, name, b)
		}
	}
}

func TestDamageIsNamed(t *testing.T) {
	files := samples(t)
	for _, c := range []struct {
		file     string
		position int
		field    string
		problem  string
	}{
		{"plain-0/" + segment, 30, "crc", "wrong checksum"},
		{"plain-0/" + segment, 8, "batchLength", "no batch has this length"},
		{"plain-0/" + segment, 16, "unreadable", "not a batch"},
		{"millrace-logs", 1024 + 128 + 50, "crc", "wrong checksum"},
		{"millrace-quorum", 4096 + 30, "crc", "wrong checksum"},
		{journal, 4096 + 100, "crc", "wrong checksum"},
		{journal, 4096, "sequence", "acknowledged records may be lost"},
		{image, 10, "crc", "wrong checksum"},
	} {
		b := slices.Clone(files[c.file])
		intact, _ := walk(t, c.file, b)
		b[c.position] ^= 0x40
		all, invalid := walk(t, c.file, b)
		if len(invalid) == 0 || invalid[0].Name != c.field || !strings.Contains(invalid[0].Problem, c.problem) {
			t.Errorf("%s, position %d: %+v", c.file, c.position, invalid)
		}
		// The fields behind the damage are found again.
		if got, want := all[len(all)-2], intact[len(intact)-2]; got.Name != want.Name || got.Position != want.Position {
			t.Errorf("%s, position %d: ends with %s at %d, not %s at %d", c.file, c.position, got.Name, got.Position, want.Name, want.Position)
		}
	}
}
