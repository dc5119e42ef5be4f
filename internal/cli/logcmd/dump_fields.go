//go:build linux && !386 && !arm

package logcmd

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

// everyFile prints all files of a directory, and then those of its subdirectories. A file that
// cannot be read does not end the dump.
func (d *dumping) everyFile(dir string, withSubdirs bool) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var inner []string
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		info, err := os.Stat(path)
		switch {
		case err == nil && info.IsDir():
			inner = append(inner, path)
		case err == nil && fields.IsLeftOver(path):
			err = d.leftOver(path, info)
		case err == nil:
			err = d.checkedFile(path, func(d *dumping) error { return d.titledFile(path, info) })
		}
		if errors.Is(err, fs.ErrNotExist) && vanished(path) && inUse(path) {
			cli.Tell("note: the broker has removed %s during the dump", cli.Printable(path))
			continue
		}
		if err := d.continueAfter(err); err != nil {
			return err
		}
	}
	for _, path := range inner {
		var err error
		switch {
		case filepath.Base(path) == "lost+found":
		case withSubdirs:
			err = d.everyFile(path, false)
		default:
			d.skipped = cmp.Or[error](d.skipped, cli.NewFailure(cli.ExitFailed, "unreadable",
				"directories inside of "+cli.Printable(dir)+" were not printed", "name a log directory or a partition"))
		}
		if errors.Is(err, fs.ErrNotExist) && vanished(path) && inUse(path) {
			cli.Tell("note: the broker has removed %s during the dump", cli.Printable(path))
		} else if err := d.continueAfter(err); err != nil {
			return err
		}
	}
	return nil
}

// leftOver prints a temporary or kept file. Its invalid parts are no damage of the directory.
func (d *dumping) leftOver(path string, info fs.FileInfo) error {
	order := d.order
	err := d.titledFile(path, info)
	d.order = order
	if err == nil || errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if fatal := cmp.Or(d.ctx.Err(), d.out.Flush()); fatal != nil {
		return fatal
	}
	cli.Tell("note: %s; a broker does not read this file", cli.Printable(err.Error()))
	return nil
}

// continueAfter reports the error of one file. It returns an error if the dump must end.
func (d *dumping) continueAfter(err error) error {
	if err == nil {
		return nil
	}
	if fatal := cmp.Or(d.ctx.Err(), d.out.Flush()); fatal != nil {
		return fatal
	}
	cli.Tell("%s", cli.Printable(err.Error()))
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		d.skipped = cmp.Or(d.skipped, err)
	} else {
		d.damaged = cmp.Or(d.damaged, errors.New(cli.Printable(err.Error())))
	}
	return nil
}

// titledFile prints the name and the content of a file, as it is on the disk.
func (d *dumping) titledFile(path string, info fs.FileInfo) error {
	d.source, d.headed = vfs.OS, ""
	if d.output == "jsonl" {
		d.printJSON(struct {
			File string `json:"file"`
			Size int64  `json:"size"`
		}{path, info.Size()})
	} else {
		fmt.Fprintf(d.out, "== %s, %s\n", cli.Printable(path), cli.Counted(int(info.Size()), "byte"))
	}
	if !info.Mode().IsRegular() || fields.KindOf(path) == fields.Unknown {
		return d.printText(path, []byte("not a file of a log directory\n"))
	}
	return d.file(path)
}

// byFields prints a file with package fields, or says why its content is not printed. done is false
// for the files that have a table or a summary of their own.
func (d *dumping) byFields(path string) (done bool, err error) {
	switch kind := fields.KindOf(path); {
	case kind == fields.Unknown:
		return false, nil
	case kind == fields.Secret:
		return true, d.printText(path, []byte("not printed: files with such names hold keys or passwords\n"))
	case kind == fields.Space:
		return true, d.printText(path, []byte("no content: the file holds a lock or free space\n"))
	case d.hex:
		return true, d.walk(path, d.hexPart)
	case kind == fields.Log:
		return true, d.log(path)
	case kind == fields.Journal && d.write != nil:
		return true, d.walk(path, d.journalRecords())
	case kind == fields.MetadataSnapshot:
		image := false
		if err := inspect.Content(vfs.OS, path, func(b []byte) error { image = fields.IsImage(b); return nil }); err != nil {
			return true, err
		}
		if !image {
			return true, d.log(path)
		}
	case hasSummary(path):
		return false, nil
	}
	return true, d.walk(path, d.summaryPart)
}

// hasSummary reports whether package inspect prints a file with this name.
func hasSummary(path string) bool {
	switch filepath.Base(path) {
	case "millrace-logs", "millrace-aborts", "meta.properties", ".kafka_cleanshutdown", "partition.metadata", "leader-epoch-checkpoint",
		"recovery-point-offset-checkpoint", "log-start-offset-checkpoint", "replication-offset-checkpoint":
		return true
	}
	switch filepath.Ext(path) {
	case ".index", ".timeindex", ".txnindex", ".snapshot", ".producers":
		return true
	}
	return false
}

// walk prints the parts of a file, except for batches outside of the requested offsets. It notes
// the first invalid field as damage.
func (d *dumping) walk(path string, printPart func(path string, p *fields.Part) error) error {
	whole, err := filepath.Abs(path) // the name of the directory tells whether this is the metadata log
	if err != nil {
		return err
	}
	isLog := fields.KindOf(path) == fields.Log
	if isLog {
		d.beginLog(path)
	}
	return inspect.Content(vfs.OS, path, func(b []byte) error {
		return fields.Walk(whole, b, func(p *fields.Part) error {
			if p.Batch != nil && d.leavesOut(p.Batch) {
				return d.ctx.Err()
			}
			if isLog {
				d.checkOffsetField(p)
			}
			for _, f := range p.Fields {
				if f.Problem != "" {
					d.noteDamage(int64(f.Position), true, fmt.Errorf("%s: position %d, %s: %s", cli.Printable(path), f.Position, f.Name, f.Problem))
				}
			}
			return cmp.Or(printPart(path, p), d.ctx.Err())
		})
	})
}

// checkOffsetField marks the offset of a batch, or of an entry of an old format, if it is wrong.
func (d *dumping) checkOffsetField(p *fields.Part) {
	f := &p.Fields[0]
	switch {
	case p.Name == fields.BatchPart && p.Batch != nil:
		f.Problem = d.wrongOffset(p.Batch.BaseOffset(), p.Batch.LastOffset(), int64(f.Position), int64(len(p.Batch)), false)
	case p.Name == fields.MessagePart:
		last := int64(binary.BigEndian.Uint64(f.Bytes))
		f.Problem = d.wrongOffset(last, last, int64(f.Position), 0, true)
	}
}

// journalRecords returns a func that prints the records of the writes that a recovery can use.
func (d *dumping) journalRecords() func(string, *fields.Part) error {
	ignored := false
	return func(_ string, p *fields.Part) error {
		if p.Depth == 0 {
			ignored = p.Note != ""
		}
		if ignored || p.Name != fields.BatchPart || p.Batch == nil {
			return nil
		}
		return d.records(&inspect.Entry{Header: p.Batch}, p.Folder)
	}
}

// summaryPart prints the fields of a part on one line. It leaves out unused bytes and the records
// of batches, unless they are invalid.
func (d *dumping) summaryPart(path string, p *fields.Part) error {
	var shown, problems []string
	for _, f := range p.Fields {
		if f.Value != "" && f.Name != "magic" && f.Name != "crc" {
			shown = append(shown, f.Name+" "+f.Value)
		}
		if f.Problem != "" {
			problems = append(problems, fmt.Sprintf("%s at %d: %s", f.Name, f.Position, f.Problem))
		}
	}
	if len(problems) == 0 && (p.Name == fields.UnusedPart || p.Name == "record") {
		return nil
	}
	if d.output == "jsonl" {
		return d.fieldRows(path, p)
	}
	if p.Name == "line" {
		_, err := fmt.Fprintf(d.out, "%s\n", cli.Visible(bytes.TrimRight(p.Fields[0].Bytes, "\r\n")))
		return err
	}
	line := partTitle(p) + ": " + strings.Join(shown, ", ")
	for _, problem := range problems {
		line += " INVALID " + problem
	}
	_, err := fmt.Fprintln(d.out, strings.TrimSuffix(line, ": "))
	return err
}

func partTitle(p *fields.Part) string {
	title := fmt.Sprintf("%s%s at %d", strings.Repeat("  ", p.Depth), p.Name, p.Fields[0].Position)
	if p.Note != "" {
		title += " (" + p.Note + ")"
	}
	return title
}

// hexWidth is the number of bytes on a line.
const hexWidth = 16

// hexPart prints each field with its bytes. A long series of zeros takes one line.
func (d *dumping) hexPart(path string, p *fields.Part) error {
	if d.output == "jsonl" {
		return d.fieldRows(path, p)
	}
	_, err := fmt.Fprintln(d.out, partTitle(p))
	for _, f := range p.Fields {
		label := strings.TrimSpace(f.Name + " " + f.Value)
		if f.Problem != "" {
			label += " INVALID: " + f.Problem
		}
		for at, rest := f.Position, f.Bytes; (len(rest) > 0 || at == f.Position) && err == nil; label = f.Name + ", continued" {
			n := min(len(rest), hexWidth)
			shown := fmt.Sprintf("% x", rest[:n])
			if zeros := len(rest) - len(bytes.TrimLeft(rest, "\x00")); zeros > 2*hexWidth {
				n, shown = zeros, fmt.Sprintf("00 (%d times)", zeros)
			}
			_, err = fmt.Fprintf(d.out, "%10d  %-*s  %s\n", at, 3*hexWidth-1, shown, label)
			at, rest = at+max(n, 1), rest[n:]
		}
	}
	return err
}

// fieldRow is the JSON form of a field.
type fieldRow struct {
	File         string `json:"file"`
	Part         string `json:"part"`
	PartPosition int    `json:"part_position"`
	Note         string `json:"note,omitempty"`
	Field        string `json:"field"`
	Position     int    `json:"position"`
	Size         int    `json:"size"`
	Value        string `json:"value,omitempty"`
	Problem      string `json:"problem,omitempty"`
	Hex          string `json:"hex,omitempty"` // only with --hex, and without the zeros at the end of unused bytes
}

func (d *dumping) fieldRows(path string, p *fields.Part) (err error) {
	for _, f := range p.Fields {
		row := fieldRow{path, p.Name, p.Fields[0].Position, p.Note, f.Name, f.Position, len(f.Bytes), f.Value, f.Problem, ""}
		b := f.Bytes
		if d.hex {
			if f.Name == "zeros" || f.Name == "padding" {
				b = bytes.TrimRight(b, "\x00")
			}
			row.Hex = hex.EncodeToString(b)
		}
		err = d.printJSON(row)
	}
	return err
}

// printJSON prints one line. The writer keeps its first error, so a caller may ignore the result.
func (d *dumping) printJSON(row any) error { return json.NewEncoder(d.out).Encode(row) }

// printText prints the content of a small file.
func (d *dumping) printText(path string, text []byte) error {
	if d.output == "jsonl" {
		return d.printJSON(struct {
			File    string `json:"file"`
			Content string `json:"content"`
		}{path, string(text)})
	}
	_, err := d.out.Write(cli.Visible(text))
	return err
}
