//go:build linux && !386 && !arm

package logcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/fileowner"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

type (
	repairRow struct {
		Partition string                `json:"partition"`
		Damage    map[inspect.Class]int `json:"damage"`
		Lost      []inspect.Span        `json:"lost"` // lost offsets
		Logs      []string              `json:"logs"`
		Caches    []string              `json:"caches"`
		// Open: first offset of each open transaction
		Open []int64 `json:"open_transactions"`

		checked *inspect.Checked
	}
	repairPlan struct {
		Schema     string      `json:"schema"`
		Applied    bool        `json:"applied"`
		Partitions []repairRow `json:"partitions"`

		removed []engine.Folder
	}
)

func newRepair() *cobra.Command {
	c := &cobra.Command{
		Use:   "repair DIR... [--yes]",
		Short: "Repair damaged partitions, and show the lost offsets",
		Long: `If other Millrace brokers have replicas of the partition, start the broker instead: it detects the damage and copies the
missing batches from them.

The command keeps all valid batches with their offsets, and corrects batches with a known error. Fillers take the lost offsets,
and consumers skip them. Each filler has a segment of its own, so a damaged segment may be split. A loss such as 984- is an
incomplete write at the end. The number of its records is unknown, and the log continues at 984. The damaged logs are kept beside
the new ones, as *` + inspect.DamagedSuffix + `. The command writes indexes and other derived files again. If it is interrupted, run it again.

If the marker of a transaction is lost, the command writes a new one. It commits the transaction if the files beside the log
prove that outcome, and otherwise aborts it. A transaction stays open if nothing shows that it has ended, and consumers of committed
records then stop before it. The command lists partitions with aborted and open transactions.

The command does not read a bucket. If it gives up records of a tiered topic that were uploaded before, the broker fetches them
from there after its start.

` + cli.ConsentHelp,
		Example: `  millrace log repair /var/lib/kafka/data --dry-run
  millrace log repair ./millrace-data/orders-0 --yes`,
		Args: cli.Needs("DIR..."),
	}
	output := cli.AddOutput(c, "table", "json")
	agreed := cli.AddConsent(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		list, _, err := partitionDirs(args)
		if err != nil {
			return err
		}
		unlock, err := lockDirs(list)
		if err != nil {
			return err
		}
		defer unlock()
		if err := checkLinks(list); err != nil {
			return err
		}
		plan, err := planRepair(c.Context(), list)
		if err != nil {
			return err
		}
		if plan.removed, err = removedDirs(vfs.OS, args); err != nil {
			return err
		}
		return cmp.Or(plan.run(c.Context(), *output, agreed), plan.removedFailure())
	}
	return c
}

// checkLinks refuses a copy of a data directory whose links lead to the files of the original.
func checkLinks(list []engine.Folder) error {
	for _, dir := range parentDirs(list) {
		if err := engine.CheckLinks(vfs.OS, dir); errors.As(err, new(*engine.SharedFilesError)) {
			return cli.NewFailure(cli.ExitFailed, "shared_files", err.Error(), "")
		}
	}
	return nil
}

// losesMetadata reports whether records of the metadata log are lost. No node starts with such a
// gap.
func (r *repairRow) losesMetadata() bool {
	return r.checked.Folder.Topic == quorum.Topic && slices.ContainsFunc(r.Lost, func(s inspect.Span) bool { return s.To >= 0 })
}

func planRepair(ctx context.Context, list []engine.Folder) (*repairPlan, error) {
	plan := &repairPlan{Schema: "millrace.log.repair/v1", Partitions: []repairRow{}}
	read, end := readingBar("verifying", list)
	defer end()
	images := map[string]*meta.Image{} // by log directory
	for i := range list {
		if dir := filepath.Dir(list[i].Path); engine.HasJournal(vfs.OS, dir) {
			return nil, cli.NewFailure(cli.ExitFailed, "journal", dir+
				": a crash has left records in the journal that are not in the files of the partitions yet", "start the broker once, and stop it with SIGTERM")
		}
		if list[i].Swapping {
			return nil, cli.NewFailure(cli.ExitFailed, "compaction", list[i].Path+": a compaction was interrupted, and some segments are not in place yet",
				"start the broker once to complete it")
		}
		c, err := inspect.Verify(ctx, vfs.OS, &list[i], read)
		if err != nil {
			return nil, err
		}
		if len(c.Unread) > 0 {
			return nil, c.Unread[0]
		}
		if err := c.Unchecked(); err != nil {
			cli.Tell("note: %s: %v; the repair keeps such batches", cli.Printable(c.Folder.Name), err)
		}
		if len(c.Damages) > 0 {
			dir := filepath.Dir(list[i].Path)
			if images[dir] == nil {
				images[dir] = quorum.Look(vfs.OS, dir) // empty, at level 1, without a metadata log
			}
			c.KeepsFillers = images[dir].Level() >= meta.FillerLevel
			plan.Partitions = append(plan.Partitions, repairRow{c.Folder.Name, c.Counts,
				client.EmptyIfNil(c.Lost()), client.EmptyIfNil(c.Logs()), client.EmptyIfNil(c.Caches()), client.EmptyIfNil(c.Open), c})
		}
	}
	return plan, nil
}

func (p *repairPlan) run(ctx context.Context, output string, agreed *cli.Consent) error {
	if len(p.Partitions) == 0 {
		if output == "json" {
			return cli.PrintJSON(os.Stdout, p)
		}
		if len(p.removed) > 0 {
			return nil
		}
		_, err := fmt.Println("no damage")
		return err
	}
	if output != "json" {
		if err := p.print(); err != nil {
			return err
		}
	}
	proceed, refused := agreed.Given(output, "changed")
	var left []string
	hint := ""
	for i := 0; proceed && i < len(p.Partitions); i++ {
		c := p.Partitions[i].checked
		if p.Partitions[i].losesMetadata() {
			left = append(left, c.Folder.Name+": metadata records of the cluster are lost, so the partition was not changed")
			hint = "restore the metadata directory from a backup; a node of a cluster can also start again with an empty directory"
			continue
		}
		if c.Unlinked() {
			left = append(left, c.Folder.Name+": a symbolic link has no target, so the partition was not changed")
			hint = "mount the disk or restore the target of the link, and try again"
			continue
		}
		if err := repairPartition(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.Folder.Path, err)
		}
		still, err := damageLeft(ctx, &c.Folder)
		if err != nil {
			return err
		}
		if still != "" {
			left = append(left, c.Folder.Name+": "+still)
		}
	}
	p.Applied = proceed
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, p); err != nil {
			return err
		}
	}
	if !proceed {
		return refused
	}
	if len(left) > 0 {
		return cli.NewFailure(cli.ExitDamaged, "damaged", "still damaged: "+strings.Join(left, "; "), hint)
	}
	fmt.Fprintf(os.Stderr, "repaired %s; the damaged logs are kept as *%s\n", cli.Counted(len(p.Partitions), "partition"), inspect.DamagedSuffix)
	return nil
}

// removedFailure returns an error for the partitions without a directory, or nil.
func (p *repairPlan) removedFailure() error {
	var names []string
	for i := range p.removed {
		names = append(names, p.removed[i].Name)
	}
	if names == nil {
		return nil
	}
	return cli.NewFailure(cli.ExitDamaged, "damaged", "no repair is possible without the partition directories of "+strings.Join(names, ", "),
		"put them back; otherwise a broker copies these partitions from other replicas, or continues them at their old end")
}

// repairPartition repairs a partition. If root runs the command, the new files get the owner of the
// directory, because the broker has to open them.
func repairPartition(ctx context.Context, c *inspect.Checked) error {
	err := c.Repair(ctx, vfs.Beneath(c.Folder.Path))
	return errors.Join(err, fileowner.InheritBelow(c.Folder.Path))
}

// damageLeft checks a partition again and describes the first remaining damage, or returns "".
func damageLeft(ctx context.Context, f *engine.Folder) (string, error) {
	list, _, err := partitionDirs([]string{f.Path})
	if err != nil {
		return "", err
	}
	c, err := inspect.Verify(ctx, vfs.OS, &list[0], func(int64) {})
	if err != nil || len(c.Damages) == 0 {
		return "", err
	}
	d := &c.Damages[0]
	return fmt.Sprintf("%s: %s: %s", filepath.Base(d.File), d.Class, d.Detail), nil
}

func (p *repairPlan) print() error {
	rows := [][]string{{"PARTITION", "DAMAGE", "LOST OFFSETS", "LOGS TO REWRITE"}}
	for i := range p.Partitions {
		r := &p.Partitions[i]
		var damage, lost []string
		for _, class := range slices.Sorted(maps.Keys(r.Damage)) {
			damage = append(damage, fmt.Sprintf("%d %s", r.Damage[class], class))
		}
		for _, s := range r.Lost {
			lost = append(lost, offsetsOf(s))
		}
		const shown = 8
		if n := len(lost); n > shown {
			lost = append(lost[:shown], fmt.Sprintf("and %s more", cli.Counted(n-shown, "range")))
		}
		if len(lost) == 0 {
			lost = []string{"none"}
		}
		rewrite := len(r.Logs)
		if r.losesMetadata() {
			rewrite = 0
		}
		rows = append(rows, []string{r.Partition, strings.Join(damage, ", "), strings.Join(lost, ", "), fmt.Sprint(rewrite)})
	}
	if err := cli.PrintTable(os.Stdout, rows); err != nil {
		return err
	}
	for _, r := range p.Partitions {
		if aborted := r.checked.Aborted; len(aborted) > 0 {
			fmt.Fprintf(os.Stderr, "note: %s has lost the outcome of %s; the repair aborts them\n", r.Partition, transactionsAt(aborted))
		}
		if unmarked := r.checked.Unmarked; len(unmarked) > 0 {
			fmt.Fprintf(os.Stderr, "note: %s may also have lost the outcome of %s; no offset is left for an abort marker, "+
				"so the next marker of the same producer decides, and may commit aborted records\n", r.Partition, transactionsAt(unmarked))
		}
		if n := len(r.Open); n > 0 {
			fmt.Fprintf(os.Stderr, "note: %s has %s without an end, the first one from offset %d on; consumers of committed records stop there\n",
				r.Partition, cli.Counted(n, "transaction"), r.Open[0])
		}
	}
	return nil
}

// transactionsAt names transactions by their first offsets.
func transactionsAt(offsets []int64) string {
	text := fmt.Sprintf("%s, the first one from offset %d on", cli.Counted(len(offsets), "transaction"), offsets[0])
	for _, offset := range offsets[1:] {
		text += fmt.Sprint(", one from ", offset)
	}
	return text
}
