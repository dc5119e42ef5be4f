package groupcmd

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/base/csvtext"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/client"
)

// readOffsets reads the offsets of a group from a CSV or JSON file. JSON begins with a brace.
func readOffsets(file, group string) (client.Partitions[int64], error) {
	in := io.Reader(os.Stdin)
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	decoded, err := textfile.ReadFrom(in, file)
	if err != nil {
		return nil, err
	}
	text := []byte(decoded)
	parse := parseOffsetsCSV
	if trimmed := bytes.TrimSpace(text); len(trimmed) > 0 && trimmed[0] == '{' {
		parse = parseOffsetsJSON
	}
	offsets, err := parse(text, group)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return offsets, nil
}

// parseOffsetsJSON parses the output of group seek, group lag and group describe, and
// {"partitions": [{topic, partition, offset}]}.
func parseOffsetsJSON(text []byte, group string) (client.Partitions[int64], error) {
	type rows []struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		New       *int64 `json:"new_offset"`
		Committed *int64 `json:"committed_offset"`
		Offset    *int64 `json:"offset"`
	}
	var document struct {
		Partitions rows `json:"partitions"`
		Groups     []struct {
			Name       string `json:"name"`
			Partitions rows   `json:"partitions"`
		} `json:"groups"`
	}
	if err := json.Unmarshal(text, &document); err != nil {
		return nil, err
	}
	all := document.Partitions
	for _, g := range document.Groups {
		if g.Name == group || len(document.Groups) == 1 {
			all = append(all, g.Partitions...)
		}
	}
	offsets := client.Partitions[int64]{}
	for _, row := range all {
		at := cmp.Or(row.New, row.Offset, row.Committed)
		if at == nil {
			continue
		}
		if row.Topic == "" || row.Partition < 0 || *at < 0 {
			return nil, fmt.Errorf("topic %q, partition %d, offset %d: not a valid position", row.Topic, row.Partition, *at)
		}
		offsets.Set(row.Topic, row.Partition, *at)
	}
	return offsets, nil
}

// parseOffsetsCSV parses topic,partition,offset or group,topic,partition,offset. A heading can
// define other columns.
func parseOffsetsCSV(text []byte, group string) (client.Partitions[int64], error) {
	reader := csv.NewReader(bytes.NewReader(text))
	reader.FieldsPerRecord = -1
	reader.TrimLeadingSpace = true
	reader.Comment = '#'
	for _, border := range ";\t" { // some locales use these separators
		if first, _, _ := bytes.Cut(text, []byte("\n")); !bytes.Contains(first, []byte(",")) && bytes.ContainsRune(first, border) {
			reader.Comma = border
		}
	}
	offsets := client.Partitions[int64]{}
	columns := map[string]int{}
	for {
		row, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return offsets, nil
		}
		if err != nil {
			return nil, err
		}
		line, _ := reader.FieldPos(0)
		if len(columns) == 0 {
			if columns = headings(row); columns["heading"] == 1 {
				continue
			}
		}
		field := func(name string) string {
			if i, ok := columns[name]; ok && i < len(row) {
				return csvtext.Plain(strings.TrimSpace(row[i]))
			}
			return ""
		}
		if i, ok := columns["group"]; ok && field("group") != group && (i >= len(row) || csvtext.Plain(row[i]) != group) {
			continue
		}
		if (field("offset") == "" || field("offset") == "-") && len(row) > columns["offset"] {
			continue // there is no committed offset
		}
		partition, err := strconv.ParseInt(field("partition"), 10, 32)
		offset, err2 := strconv.ParseInt(field("offset"), 10, 64)
		if err != nil || err2 != nil || partition < 0 || offset < 0 || field("topic") == "" {
			return nil, fmt.Errorf("line %d: %q: expected topic,partition,offset or group,topic,partition,offset", line, strings.Join(row, ","))
		}
		offsets.Set(field("topic"), int32(partition), offset)
	}
}

// headings returns the index of each column, from the heading or from the number of columns.
func headings(first []string) map[string]int {
	columns := map[string]int{}
	var row []string
	for _, name := range first {
		row = append(row, strings.ToLower(strings.TrimSpace(name)))
	}
	topic, partition := slices.Index(row, "topic"), slices.Index(row, "partition")
	if topic >= 0 && partition >= 0 {
		columns["heading"] = 1
		columns["topic"] = topic
		columns["partition"] = partition
		for _, name := range []string{"committed_offset", "offset", "new_offset"} {
			if i := slices.Index(row, name); i >= 0 {
				columns["offset"] = i
			}
		}
		if i := slices.Index(row, "group"); i >= 0 {
			columns["group"] = i
		}
		return columns
	}
	topic = 0
	if len(row) == 4 {
		columns["group"], topic = 0, 1
	}
	columns["topic"] = topic
	columns["partition"] = topic + 1
	columns["offset"] = topic + 2
	return columns
}
