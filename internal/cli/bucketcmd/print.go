//go:build linux && !386 && !arm

package bucketcmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/inventory"
)

// shownObjects limits the faults and the unused objects in a table.
const shownObjects = 100

func (s *status) print(w io.Writer, partitions bool) error {
	segments, bytes := 0, int64(0)
	for _, t := range s.Topics {
		segments, bytes = segments+t.Segments, bytes+t.Bytes
	}
	if _, err := fmt.Fprintf(w, "bucket   %s\ncluster  %s\ncontent  %s in %s of %s\n", cli.Printable(s.Bucket), cli.Printable(s.ClusterID),
		cli.SizeOf(bytes), cli.Counted(segments, "segment"), cli.Counted(len(s.Topics), "tiered topic")); err != nil {
		return err
	}
	tables := [][][]string{s.topicRows(), s.deletionRows(), s.folderRows()}
	if partitions {
		tables[0] = s.partitionRows()
	}
	if s.Verified != nil {
		tables = append(tables, faultRows(s.Verified), unusedRows(s.Verified))
	}
	for _, rows := range tables {
		if len(rows) == 1 {
			continue
		}
		fmt.Fprintln(w) // the table returns an error of w
		if err := cli.PrintTable(w, rows); err != nil {
			return err
		}
	}
	if s.Verified != nil {
		if _, err := fmt.Fprintf(w, "\n%s\n", verdictOf(s.Verified)); err != nil {
			return err
		}
		if max(len(s.Verified.Faults), len(s.Verified.Unused)) > shownObjects {
			cli.Tell("note: a table has only the first %d objects; -o json has all", shownObjects)
		}
	}
	for _, f := range s.Findings {
		if !f.Problem {
			cli.Tell("note: %s; %s", cli.Printable(f.Text), cli.Printable(f.Remedy))
		}
	}
	return nil
}

func (s *status) topicRows() [][]string {
	rows := [][]string{{"TOPIC", "PARTITIONS", "SEGMENTS", "IN BUCKET", "ON DISKS", "NOT UPLOADED"}}
	for _, t := range s.Topics {
		local, waiting := "-", new(int64)
		if t.LocalBytes != nil {
			local = cli.SizeOf(*t.LocalBytes)
		}
		for _, p := range t.Partitions {
			if p.End == nil {
				waiting = nil
				break
			}
			*waiting += *p.End - *p.BucketEnd
		}
		rows = append(rows, []string{t.Name, fmt.Sprint(len(t.Partitions)), fmt.Sprint(t.Segments), cli.SizeOf(t.Bytes), local, text.OrDash(waiting)})
	}
	return rows
}

func (s *status) partitionRows() [][]string {
	rows := [][]string{{"TOPIC", "PARTITION", "SEGMENTS", "IN BUCKET", "START", "LOCAL START", "BUCKET END", "END"}}
	for _, t := range s.Topics {
		for _, p := range t.Partitions {
			rows = append(rows, []string{t.Name, fmt.Sprint(p.Partition), fmt.Sprint(p.Segments), cli.SizeOf(p.Bytes),
				text.OrDash(p.Start), text.OrDash(p.LocalStart), text.OrDash(p.BucketEnd), text.OrDash(p.End)})
		}
	}
	return rows
}

func (s *status) deletionRows() [][]string {
	rows := [][]string{{"WAITS FOR DELETION", "SIZE", "NEXT"}}
	for _, d := range s.Deletions {
		name, next := d.Topic, "-"
		if d.Deleted {
			name += " (deleted topic)"
		}
		if d.Next != nil {
			next = "due"
			if time.Until(*d.Next) > 0 {
				next = "in " + text.Duration(time.Until(*d.Next))
			}
		}
		rows = append(rows, []string{name, cli.SizeOf(d.Bytes), next})
	}
	return rows
}

func (s *status) folderRows() [][]string {
	rows := [][]string{{"FOLDER", "LAST BACKUP", "USED BY"}}
	for _, f := range s.Folders {
		backup := "none"
		if f.Problem != "" {
			backup = "cannot be read"
		} else if f.Backup != nil {
			backup = text.Duration(time.Since(*f.Backup)) + " ago"
		}
		rows = append(rows, []string{f.Cluster, backup, usersOf(&f)})
	}
	return rows
}

func usersOf(f *inventory.Folder) string {
	var users []string
	switch {
	case f.Used == nil:
		return "unknown"
	case !*f.Used:
		return "nothing, unless its cluster runs"
	case f.Own:
		users = append(users, "this cluster, which owns it")
	case f.Segments > 0:
		users = append(users, fmt.Sprintf("this cluster (%s in %s)", cli.SizeOf(f.Bytes), cli.Counted(f.Segments, "segment")))
	case f.Mark:
		users = append(users, "this cluster (its mark)")
	case len(f.Backups) == 0:
		return "only its own backup, unless its cluster runs"
	}
	for _, id := range f.Backups {
		users = append(users, "the backup of "+id)
	}
	return strings.Join(users, "; ")
}

func faultRows(v *inventory.Verdict) [][]string {
	rows := [][]string{{"PARTITION", "OFFSETS", "CLASS", "OBJECT", "DETAIL"}}
	for _, f := range v.Faults[:min(len(v.Faults), shownObjects)] {
		rows = append(rows, []string{fmt.Sprintf("%s/%d", f.Topic, f.Partition), fmt.Sprintf("%d-%d", f.From, f.To-1), f.Class, f.Object, f.Detail})
	}
	return rows
}

func unusedRows(v *inventory.Verdict) [][]string {
	rows := [][]string{{"OBJECTS", "SIZE", "UNUSED"}}
	for _, u := range v.Unused[:min(len(v.Unused), shownObjects)] {
		rows = append(rows, []string{fmt.Sprint(u.Objects), cli.SizeOf(u.Bytes), u.Name})
	}
	return rows
}

func verdictOf(v *inventory.Verdict) string {
	found := "no object is missing or has a wrong size"
	if v.ReadData {
		found = "no object is missing, and all records match their checksums"
	}
	if len(v.Faults) > 0 {
		found = cli.Counted(len(v.Faults), "fault")
	}
	objects, bytes := 0, int64(0)
	for _, u := range v.Unused {
		objects, bytes = objects+u.Objects, bytes+u.Bytes
	}
	if objects > 0 {
		found += fmt.Sprintf("; %s with %s", cli.Counted(objects, "unused object"), cli.SizeOf(bytes))
	}
	return fmt.Sprintf("verified %s: %s", cli.Counted(v.Segments, "segment"), found)
}
