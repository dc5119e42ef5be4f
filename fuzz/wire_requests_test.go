package fuzz

import (
	"bufio"
	"encoding/hex"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/wiretest"
)

// lastColumns calls seed for each line of a file, with the columns and the decoded hex of the last
// column.
func lastColumns(f *testing.F, path string, seed func(columns []string, raw []byte)) {
	file, err := os.Open(path)
	if err != nil {
		f.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	n := 0
	for lines.Scan() {
		columns := strings.Split(lines.Text(), " ")
		if strings.HasPrefix(lines.Text(), "#") {
			continue
		}
		raw, err := hex.DecodeString(columns[len(columns)-1])
		if err != nil {
			f.Fatalf("%s: %v", path, err)
		}
		seed(columns, raw)
		n++
	}
	if lines.Err() != nil || n == 0 {
		f.Fatalf("%s: %d seeds, %v", path, n, lines.Err())
	}
}

func FuzzWireFrame(f *testing.F) {
	lastColumns(f, "testdata/wire_frames.txt", func(_ []string, frame []byte) { f.Add(frame) })
	blind.Fuzz(f, WireFrame)
}

func FuzzWireRequest(f *testing.F) {
	byKey := map[int16]uint8{}
	for i, m := range wiretest.Messages {
		byKey[m.Key] = uint8(i)
	}
	lastColumns(f, "testdata/wire_frames.txt", func(_ []string, frame []byte) {
		if h, body, err := wire.DecodeHeader(frame); err == nil {
			if i, known := byKey[h.Key]; known {
				f.Add(i, uint8(h.Version-wiretest.Messages[i].Min), body)
				if err := wiretest.Messages[i].Request().Decode(h.Version, body); err != nil {
					f.Fatalf("a real frame: %v", err)
				}
			}
		}
	})
	lastColumns(f, "../wire/testdata/kafka-4.4.0.txt", func(columns []string, body []byte) {
		key, _ := strconv.Atoi(columns[0])
		version, _ := strconv.Atoi(columns[1])
		i := byKey[int16(key)]
		if columns[2] == "request" {
			f.Add(i, uint8(int16(version)-wiretest.Messages[i].Min), body)
		}
	})
	blind.Fuzz(f, WireRequest)
}

func FuzzWireUUID(f *testing.F) {
	f.Add("AAAAAAAAAAAAAAAAAAAAAA")
	f.Add("-_8BAgMEBQYHCAkKCwwNDg==")
	blind.Fuzz(f, WireUUID)
}
