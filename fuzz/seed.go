package fuzz

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/fuzz/compare"
	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/wire/record"
)

// maxSeed is the maximum size in bytes of a seed from a real file.
const maxSeed = 48 << 10

// Seed is an input for a target.
type Seed struct {
	Target string
	Input  []any
}

// Seeds turns a file from a log directory of Millrace or Kafka into seeds. It returns none if no
// target takes files with that name.
func Seeds(name string, content []byte) []Seed {
	name = filepath.Base(name)
	seeds := decoderSeeds(name, content)
	if input := compare.FileInput(name, content[:min(len(content), maxSeed)]); input != nil {
		seeds = append(seeds, Seed{"FileValues", []any{input}})
	}
	return seeds
}

// decoderSeeds returns the seeds for the targets that read only this kind of file.
func decoderSeeds(name string, content []byte) []Seed {
	switch suffix := filepath.Ext(name); {
	case fields.KindOf(name) == fields.Journal:
		return []Seed{{"JournalGroups", []any{content[:min(len(content), maxSeed)]}}}
	case fields.KindOf(name) == fields.Ballot:
		return []Seed{{"Entries", []any{content[:min(len(content), 4096)]}}} // one page
	case suffix == ".checkpoint":
		return []Seed{{"Entries", []any{content[:min(len(content), maxSeed)]}}}
	case suffix == ".log":
		return logSeeds(content)
	case suffix == ".index" || suffix == ".timeindex":
		entries := slices.Clone(content[:min(len(content), maxSeed/16)])
		base := int64(0)
		for _, c := range strings.TrimSuffix(name, suffix) {
			if c < '0' || c > '9' || base > 1<<50 {
				return nil
			}
			base = 10*base + int64(c-'0')
		}
		return []Seed{{"IndexLookup", []any{entries, base, base + 1, int64(1 << 30)}}}
	}
	for kind, known := range engineFileNames {
		if name == known || (filepath.Ext(known) != "" && strings.HasPrefix(known, "0") && filepath.Ext(name) == filepath.Ext(known)) {
			return []Seed{{"EngineFiles", []any{uint8(kind), content[:min(len(content), maxSeed)]}}}
		}
	}
	return nil
}

// logSeeds returns the first batches together, and the first batch of each codec on its own.
func logSeeds(content []byte) (seeds []Seed) {
	var codecs [8]bool
	whole := 0
	for rest := content; ; {
		b, after, err := record.Next(rest)
		if err != nil || whole+len(b) > maxSeed {
			break
		}
		if c := b.Codec() & 7; !codecs[c] && b.CheckHeader() == nil {
			codecs[c] = true
			seeds = append(seeds, Seed{"BatchCheck", []any{uint8(c), uint16(b.Count()), uint8(0), []byte(b.Records())}},
				Seed{"BatchRecords", []any{append([]byte{0, 0}, b...)}},
				Seed{"Recompress", []any{uint8(c), uint16(b.Count()), uint8(c), []byte(b.Records())}})
		}
		whole, rest = whole+len(b), after
	}
	if whole == 0 {
		whole = min(len(content), maxSeed) // damaged from the start, which is a useful seed, too
	}
	head := content[:whole]
	return append(seeds, Seed{"BatchDecode", []any{head}}, Seed{"SegmentRecover", []any{head, []byte{}, []byte{}, int64(0), false}})
}
