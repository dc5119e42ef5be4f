//go:build linux && !386 && !arm

package logcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

type (
	damageRow struct {
		File     string        `json:"file"`
		Position int64         `json:"position"`
		Class    inspect.Class `json:"class"`
		Detail   string        `json:"detail"`
		// From: offsets that cannot be read because of this damage
		From     *int64 `json:"lost_from,omitempty"`
		To       *int64 `json:"lost_to,omitempty"` // exclusive; absent if unknown
		Mendable bool   `json:"mendable"`
	}
	acceptedRow struct {
		Partition string `json:"partition"`
		inspect.Span
	}
	verifyDocument struct {
		Schema     string `json:"schema"`
		Partitions int    `json:"partitions"`
		Batches    int64  `json:"batches"`
		Bytes      int64  `json:"bytes"`
		// Allocated: allocated after the last batch, which is not damage
		Allocated int64                 `json:"allocated_bytes"`
		Classes   map[inspect.Class]int `json:"classes"`
		Damages   []damageRow           `json:"damages"`
		// Recoverable has the unsynced writes that a crash has left incomplete. They are not damage.
		Recoverable []damageRow `json:"recoverable"`
		// Accepted has the offsets that fillers have taken. They are not damage.
		Accepted []acceptedRow `json:"accepted_losses"`
		// Unread: partitions, or parts of them, that could not be read, with the error
		Unread []string `json:"unread"`
		// Skipped: subdirectories of a log directory that were not partitions when the command
		// began
		Skipped []string `json:"skipped"`

		checked int // partitions of which at least a part was read
	}
)

func newVerify() *cobra.Command {
	c := &cobra.Command{
		Use:   "verify DIR...",
		Short: "Check the files of partitions for damage",
		Long: `The command checks checksums, records, and the order of offsets and leader epochs. It also compares indexes, producer snapshots,
the leader-epoch-checkpoint and the end of the log with the batches. LOST are the offsets whose records cannot be read. "none"
means that millrace log repair can repair the damage without a loss. Space that a broker has allocated after the last batch is
not damage. After a crash the command checks the journal, too. Incomplete writes of Millrace that the next start resolves without
a loss of durable records only get a note. millrace log dump --all checks the other files of a log directory.
Offsets that were given up, by millrace log repair or millrace cluster accept-loss, are listed as accepted losses. They are not
damage either.

A broker may be running. The command then reads a partition with a finding again, and reports the findings that stay. Records in
a bucket are not checked; millrace bucket status --verify checks their objects.

The exit code is 4 if there is damage, and otherwise 1 if a file could not be read, or a batch is too large to be checked.
Classes of damage:
` + classHelp() + fmt.Sprintf("  %-16s %s\n  %-16s %s\n  %-16s %s\n", inspect.BrokenLink, "a symbolic link without a target",
			inspect.BadJournal, "the journal has an invalid write before its last one",
			inspect.PartialRepair, "millrace log repair was interrupted"),
		Example: `  millrace log verify /var/lib/kafka/data
  millrace log verify ./millrace-data/orders-0 -o json | jq -r '.damages[] | [.file, .position, .class] | @tsv'`,
		Args: cli.Needs("DIR..."),
	}
	output := cli.AddOutput(c, "table", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		list, files, err := partitionDirs(args)
		if err != nil {
			return err
		}
		document := verifyDocument{Schema: "millrace.log.verify/v1", Partitions: len(list), Classes: map[inspect.Class]int{}, Damages: []damageRow{},
			Recoverable: []damageRow{}, Accepted: []acceptedRow{}}
		countHighWatermarks(files, list)
		results, err := verifyAll(c.Context(), args, list, files)
		if err != nil {
			return err
		}
		var missed, tooLarge unread
		for _, r := range results {
			switch {
			case r.Err != nil:
				missed.add(&r.Folder, r.Err)
			case r.Checked == nil:
				document.Partitions--
				fmt.Fprintf(os.Stderr, "note: the broker has deleted or moved %s, so it was not checked\n", cli.Printable(r.Folder.Name))
			default:
				missed.add(&r.Folder, r.Checked.Unread...)
				if err := r.Checked.Unchecked(); err != nil {
					tooLarge.add(&r.Folder, err)
				}
				document.add(r.Checked)
			}
		}
		if err := document.addDirs(files, args, list); err != nil {
			return err
		}
		if err := document.addJournals(list); err != nil {
			return err
		}
		document.Unread = client.EmptyIfNil(slices.Concat(missed.list, tooLarge.list))
		if err := document.print(*output); err != nil {
			return err
		}
		if list := document.Recoverable; len(list) > 0 {
			fmt.Fprintf(os.Stderr, "note: a crash has left %s, such as %s (%s); the next start recovers all durable records there\n",
				cli.Counted(len(list), "incomplete write"), cli.Printable(shortPath(list[0].File)), list[0].Class)
		}
		if len(document.Damages) == 0 {
			missed.list = document.Unread
			if missed.partitions == 0 && len(tooLarge.list) > 0 {
				return cli.NewFailure(cli.ExitFailed, "unreadable", strings.Join(tooLarge.list, "; "),
					"this is no damage, and nothing needs a repair; millrace log dump reads larger batches")
			}
			return missed.failure()
		}
		for _, one := range document.Unread {
			fmt.Fprintln(os.Stderr, "note: not checked: "+one)
		}
		hint := "to see which records can be saved, run millrace log repair; it changes nothing until you confirm"
		if document.Classes[inspect.BadJournal] > 0 {
			hint = "copy the directory before the next start, which removes the journal; millrace log dump shows where its files are damaged"
		}
		return cli.NewFailure(cli.ExitDamaged, "damaged", document.summary(), hint)
	}
	return c
}

// classHelp lists the faults of synth, which are the damages that verify detects.
func classHelp() string {
	var b strings.Builder
	classes, what := inspect.Faults()
	for i, class := range classes {
		fmt.Fprintf(&b, "  %-16s %s\n", class, what[i])
	}
	return b.String()
}

// countHighWatermarks raises FlushedTo to the stored high watermark where a start would report a log
// that ends below it: for the metadata log, and for a partition with fsync and without other replicas.
func countHighWatermarks(files vfs.FS, list []engine.Folder) {
	images := map[string]*meta.Image{} // by log directory
	for i := range list {
		f, dir := &list[i], filepath.Dir(list[i].Path)
		if f.HighWatermark <= max(f.Durable, f.FlushedTo, f.LogStart) || vfs.Locked(filepath.Join(dir, ".lock")) {
			continue
		}
		if f.Topic == meta.MetadataTopic {
			f.FlushedTo = f.HighWatermark
			continue
		}
		if images[dir] == nil {
			images[dir] = quorum.Look(files, dir)
		}
		t := images[dir].TopicByID(f.ID)
		if t == nil || t.Partition(f.Partition) == nil {
			continue
		}
		const durability = "millrace.durability"
		replicas := t.Partition(f.Partition).Replicas
		if len(replicas) != 1 {
			continue
		}
		own, shared := images[dir].BrokerConfig(replicas[0])
		if cmp.Or(t.Config[durability], own[durability], shared[durability], "fsync") == "fsync" {
			f.FlushedTo = f.HighWatermark
		}
	}
}

// verifyAll verifies the partitions in the directories of the arguments.
func verifyAll(ctx context.Context, args []string, list []engine.Folder, files vfs.FS) (results []*inspect.Result, err error) {
	used := map[string]bool{}
	noteUse := func() {
		asked := map[string]bool{}
		for i := range list {
			dir := filepath.Dir(list[i].Path)
			if !asked[dir] && !used[dir] && vfs.Locked(filepath.Join(dir, ".lock")) {
				used[dir] = true
				fmt.Fprintf(os.Stderr, "note: a broker is using %s, so its latest writes may not be checked\n", dir)
			}
			asked[dir] = true
		}
	}
	noteUse()
	read, end := readingBar("verifying", list)
	defer end()
	for i := range list {
		r := &inspect.Result{Folder: list[i]}
		r.Checked, r.Err = inspect.Verify(ctx, files, &list[i], read)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		results = append(results, r)
	}
	noteUse() // a broker may have started in the meantime
	changing := slices.DeleteFunc(slices.Clone(results), func(r *inspect.Result) bool { return !used[filepath.Dir(r.Folder.Path)] })
	return results, inspect.Confirm(ctx, changing, func() ([]engine.Folder, vfs.FS, error) {
		return partitionDirs(slices.DeleteFunc(slices.Clone(args), vanished))
	})
}

// addDirs adds the partitions whose directories are gone, and the directories that are not
// partitions.
func (d *verifyDocument) addDirs(files vfs.FS, args []string, list []engine.Folder) error {
	removed, err := removedDirs(files, args)
	for i := range removed {
		f := &removed[i]
		d.Classes[inspect.MissingSegment]++
		d.Damages = append(d.Damages, damageRow{File: f.Path, Class: inspect.MissingSegment, From: &f.LogStart, To: &f.Durable,
			Detail: fmt.Sprintf("the partition directory is missing, but the log was on disk up to offset %d", f.Durable)})
	}
	d.Skipped = []string{}
	partitions := map[string]bool{}
	for i := range list {
		partitions[list[i].Path] = true
	}
	for _, dir := range logDirectories(args) {
		if path, lost := lostMetadataLog(dir); lost && !partitions[path] { // the journal may have all of that log
			d.Classes[inspect.MissingSegment]++
			d.Damages = append(d.Damages, damageRow{File: path, Class: inspect.MissingSegment, From: new(int64),
				Detail: "the directory of the metadata log is missing, so the node does not start; restore the node, or empty this log directory"})
		}
		entries, _ := os.ReadDir(dir) // the search for the partitions has read it
		for _, e := range entries {
			if path := filepath.Join(dir, e.Name()); e.IsDir() && !partitions[path] && e.Name() != "lost+found" && !strings.HasSuffix(path, "-delete") {
				d.Skipped = append(d.Skipped, path)
				fmt.Fprintf(os.Stderr, "note: %s was not checked; name it if it has the files of a partition\n", cli.Printable(path))
			}
		}
	}
	return err
}

// lostMetadataLog reports whether a log directory has the ballot of a voter without its metadata
// log. The offset checkpoints do not name that log. A running node may not have written it yet.
func lostMetadataLog(dir string) (path string, lost bool) {
	path = filepath.Join(dir, meta.MetadataTopic+"-0")
	_, noBallot := os.Lstat(filepath.Join(dir, "millrace-quorum"))
	_, noLog := os.Lstat(path)
	return path, noBallot == nil && os.IsNotExist(noLog) && !vfs.Locked(filepath.Join(dir, ".lock"))
}

func (d *verifyDocument) add(c *inspect.Checked) {
	d.checked++
	d.Batches += c.Batches
	d.Bytes += c.Bytes
	d.Allocated += c.Allocated
	if !vfs.Locked(filepath.Join(filepath.Dir(c.Folder.Path), ".lock")) {
		for _, one := range c.TakeCrashRemains() {
			d.Recoverable = append(d.Recoverable, damageRow{File: one.File, Position: one.Position, Class: one.Class, Detail: one.Detail})
		}
	}
	for class, n := range c.Counts {
		d.Classes[class] += n
	}
	for _, lost := range c.Accepted {
		d.Accepted = append(d.Accepted, acceptedRow{c.Folder.Name, lost})
	}
	for _, one := range c.Damages {
		row := damageRow{File: one.File, Position: one.Position, Class: one.Class, Detail: one.Detail, Mendable: one.Mendable}
		if one.Lost() {
			row.From = &one.From
			if one.To >= 0 {
				row.To = &one.To
			}
		}
		d.Damages = append(d.Damages, row)
	}
}

// addJournals adds the damaged journals in the log directories of the partitions. It skips the
// journal of a running broker.
func (d *verifyDocument) addJournals(list []engine.Folder) error {
	dirs := map[string]bool{}
	for i := range list {
		dirs[filepath.Dir(list[i].Path)] = true
	}
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		if vfs.Locked(filepath.Join(dir, ".lock")) {
			continue
		}
		damaged, err := engine.JournalDamaged(vfs.OS, dir)
		if err != nil {
			return err
		}
		if damaged {
			d.Classes[inspect.BadJournal]++
			d.Damages = append(d.Damages, damageRow{File: filepath.Join(dir, "millrace-journal-*"), Class: inspect.BadJournal,
				Detail: "the last acknowledged records of any partition in this directory may be lost"})
		}
	}
	return nil
}

func (d *verifyDocument) summary() string {
	var parts []string
	for _, class := range slices.Sorted(maps.Keys(d.Classes)) {
		parts = append(parts, fmt.Sprintf("%d %s", d.Classes[class], class))
	}
	return "damaged: " + strings.Join(parts, ", ")
}

// lost formats the lost offsets.
func (r *damageRow) lost() string {
	switch {
	case r.Class == inspect.BadJournal:
		return "unknown"
	case r.From == nil:
		return "none"
	case r.To == nil:
		return offsetsOf(inspect.Span{From: *r.From, To: -1})
	}
	return offsetsOf(inspect.Span{From: *r.From, To: *r.To})
}

// offsetsOf formats a range with an inclusive end.
func offsetsOf(s inspect.Span) string {
	switch {
	case s.To < 0:
		return fmt.Sprintf("%d-", s.From)
	case s.To == s.From+1:
		return fmt.Sprint(s.From)
	}
	return fmt.Sprintf("%d-%d", s.From, s.To-1)
}

func (r acceptedRow) print() {
	fmt.Printf("%s: accepted loss: %s\n", cli.Printable(r.Partition), offsetsOf(r.Span))
}

func (d *verifyDocument) print(output string) error {
	if output == "json" {
		return cli.PrintJSON(os.Stdout, d)
	}
	if len(d.Damages) > 0 {
		rows := [][]string{{"FILE", "POSITION", "CLASS", "LOST", "DETAIL"}}
		for _, r := range d.Damages {
			rows = append(rows, []string{shortPath(r.File), fmt.Sprint(r.Position), string(r.Class), r.lost(), r.Detail})
		}
		if err := cli.PrintTable(os.Stdout, rows); err != nil {
			return err
		}
	}
	for _, r := range d.Accepted {
		r.print()
	}
	_, err := fmt.Printf("%s, %s of valid batches: %s\n", cli.Counted(d.checked, "partition"), cli.SizeOf(d.Bytes), d.verdict())
	return err
}

func (d *verifyDocument) verdict() string {
	n := 0
	for _, count := range d.Classes {
		n += count
	}
	if n == 0 && len(d.Unread) > 0 {
		return "some files were not checked, and the others have no damage"
	}
	if n == 0 {
		return "no damage"
	}
	return cli.Counted(n, "damage")
}

// shortPath returns the name of the file with the directory of its partition.
func shortPath(path string) string {
	return filepath.Join(filepath.Base(filepath.Dir(path)), filepath.Base(path))
}
