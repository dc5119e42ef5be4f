package main

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func batch(base int64, records int, fill byte) []byte {
	b := slices.Concat(make([]byte, headSize), []byte{fill, fill, fill})
	binary.BigEndian.PutUint64(b, uint64(base))
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthFrom))
	b[16] = 2
	binary.BigEndian.PutUint32(b[deltaAt:], uint32(records-1))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[crcFrom:], castagnoli))
	return b
}

func TestReplicasAreCompared(t *testing.T) {
	broken := batch(3, 2, 'b')
	broken[len(broken)-1]++
	a := batch(0, 3, 'a')
	b := batch(3, 2, 'b')
	c := batch(5, 1, 'c')
	for name, test := range map[string]struct {
		segments [][]byte
		want     string
	}{
		"equal":                          {[][]byte{slices.Concat(a, b, c)}, ""},
		"other segments":                 {[][]byte{a, slices.Concat(b, c)}, ""},
		"room behind the end":            {[][]byte{slices.Concat(a, b, c, make([]byte, 4096))}, ""},
		"more above the high watermark":  {[][]byte{slices.Concat(a, b, c, batch(6, 1, 'd'))}, ""},
		"a record changed":               {[][]byte{slices.Concat(a, batch(3, 2, 'x'), c)}, "first at the batch with offset 3"},
		"a batch cut in other ones":      {[][]byte{slices.Concat(a, batch(3, 1, 'b'), batch(4, 1, 'b'), c)}, "first at the batch with offset 3"},
		"the end missing":                {[][]byte{slices.Concat(a, b)}, "below the high watermark"},
		"nothing there":                  {nil, "below the high watermark"},
		"a hole":                         {[][]byte{slices.Concat(a, c)}, "offset 5 at position 64, want 3"},
		"damaged":                        {[][]byte{slices.Concat(a, broken, c)}, "checksum"},
		"ends inside a batch, below all": {[][]byte{slices.Concat(a, b, c[:len(c)-1])}, "invalid batch size of"},
	} {
		t.Run(name, func(t *testing.T) {
			dirs := []string{t.TempDir(), t.TempDir()}
			write := func(dir string, segments [][]byte) {
				for i, s := range segments {
					if err := os.WriteFile(filepath.Join(dir, "0000000000000000000"+string(rune('0'+i))+".log"), s, 0o644); err != nil {
						t.Fatal(err)
					}
				}
			}
			write(dirs[0], [][]byte{slices.Concat(a, b, c)})
			write(dirs[1], test.segments)
			err := sameBelow(dirs, 6)
			if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}
