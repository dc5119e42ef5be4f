package disks

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copywatch"
	"github.com/millrace/millrace/internal/cli/clustercmd/diskmove"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/cli/throttle"
)

// waveReplicas is the number of moves that the node gets at once. It copies one after the other.
const waveReplicas = 200

func newDrain() *cobra.Command {
	c := &cobra.Command{
		Use:   "drain ID DIRECTORY [--throttle RATE] [--yes | --dry-run] | ID DIRECTORY --cancel",
		Short: "Move all replicas of a log directory to the other disks of its node",
		Long: `The steps are:

  1. Cordon the directory, so that it gets no new replicas.
  2. Move its replicas to the other log directories of the node, while clients go on.
  3. Verify that it has no replica, and that the controller knows the new places.
  4. Print the steps that take it out of log.dirs. The metadata log, a journal and certificates stay, and the steps cover them.

The command refuses if the other disks lack the room. The exit code is 1 if a replica stays, such as a damaged one. Ctrl-C cancels the
moves in progress and removes the throttle. If the command is killed, those moves end under its throttle. In both cases the cordon
stays, and the same command continues.

` + cli.ConsentHelp,
		Example: `  millrace cluster disk drain 2 /disk2/data --dry-run
  millrace cluster disk drain 2 /disk2/data --throttle 50MB/s
  millrace cluster disk drain 2 /disk2/data --cancel`,
	}
	flags := connect.AddFlags(c, 15*time.Second)
	d := &drain{output: cli.AddOutput(c, "text", "json"), consent: cli.AddConsent(c)}
	d.rate.AddTo(c, "most bytes a second that the node copies between its disks, such as 50MB/s; off means no limit")
	cancel := c.Flags().Bool("cancel", false, "keep the disk: cancel its moves, and remove the throttle and the cordon")
	withNode(c, flags, func(ctx context.Context, n *node, given string) error {
		dir, err := n.find(given)
		if err != nil {
			return err
		}
		d.node, d.dir = n, dir.Path
		if d.limit, err = retry.Get(ctx, n.cl, func(ctx context.Context) (*throttle.Disk, error) { return throttle.ReadDisk(ctx, n.cl, n.id) }); err != nil {
			return err
		}
		if *cancel {
			return d.cancel(ctx)
		}
		return d.run(ctx)
	})
	return c
}

// drain empties one log directory. It keeps no state that the node does not have, so the next command
// can continue after this one was killed.
type drain struct {
	output  *string
	consent *cli.Consent
	rate    throttle.Flag

	*node
	dir   string
	limit *throttle.Disk
	moved load
}

// drainDocument is the result of a drain.
type drainDocument struct {
	Schema    string `json:"schema"`
	Applied   bool   `json:"applied"`
	Node      int32  `json:"node"`
	Directory string `json:"directory"`
	*plan
	Empty   bool     `json:"empty"`   // it has been verified that the directory has no replica
	Remains *remains `json:"remains"` // null if the broker does not tell
	Notes   []string `json:"notes"`
	Steps   []string `json:"next_steps"` // they take an empty directory out of log.dirs
}

func (d *drain) run(ctx context.Context) (err error) {
	doc := &drainDocument{Schema: "millrace.cluster.disk.drain/v1", Node: d.id, Directory: d.dir, Steps: []string{}}
	if doc.plan, err = d.planDrain(d.dir); err != nil {
		return err
	}
	if d.rate.Rate > 0 {
		if err := d.limit.CheckFree(); err != nil {
			return err
		}
	}
	doc.Remains, _ = d.readRemains(ctx, d.dir) // verify asks again, and reports the error
	doc.Notes = doc.Remains.notes(d.dir)
	if !d.rate.Given {
		d.rate.Rate = d.limit.Rate // that of a killed command
	}
	if *d.output != "json" {
		if err := d.printPlan(doc); err != nil {
			return err
		}
	}
	if len(doc.Moves) > 0 || !d.isCordoned(d.dir) || d.consent.DryRun {
		if doc.Applied, err = d.consent.Given(*d.output, "changed"); !doc.Applied {
			return d.conclude(doc, err, nil)
		}
	}
	doc.Applied = true
	begin := time.Now()
	if err := d.cordon(ctx, d.dir); err != nil {
		return err
	}
	last, err := d.moveAll(ctx)
	if failed := d.removeThrottle(context.WithoutCancel(ctx)); failed != nil {
		err = withHint(cmp.Or(err, failed), "the throttle is still set: "+cli.Explain(failed).Message)
	}
	if err == nil {
		err = d.verify(ctx, doc, last)
	}
	if err != nil {
		return d.conclude(doc, withHint(err, "completed moves and the cordon stay, and the same command continues"), nil)
	}
	lines := []string{fmt.Sprintf("%s of node %d is cordoned and has no replicas", d.dir, d.id)}
	if d.moved.replicas > 0 {
		lines[0] += fmt.Sprintf(": moved %s with %s in %s", cli.Counted(d.moved.replicas, "replica"), cli.SizeOf(d.moved.bytes),
			time.Since(begin).Round(100*time.Millisecond))
	}
	for _, note := range doc.Notes {
		lines = append(lines, "note: "+note)
	}
	if len(doc.Steps) > 0 {
		lines = append(lines, "", "to take the disk out of the node:")
	}
	for i, step := range doc.Steps {
		lines = append(lines, fmt.Sprintf("  %d. %s", i+1, step))
	}
	return d.conclude(doc, nil, lines)
}

func withHint(err error, hint string) error {
	f := *cli.Explain(err)
	f.Hint = strings.TrimPrefix(f.Hint+"; "+hint, "; ")
	return &f
}

func (d *drain) printPlan(doc *drainDocument) error {
	if err := cli.PrintTable(os.Stdout, doc.rows(d.node, d.dir)); err != nil {
		return err
	}
	lines := []string{""}
	if !d.isCordoned(d.dir) {
		lines = append(lines, "cordon "+d.dir)
	}
	if len(doc.Moves) > 0 {
		lines = append(lines, fmt.Sprintf("move %s with %s, %s", cli.Counted(len(doc.Moves), "replica"), cli.SizeOf(doc.Bytes), d.pace(doc.Bytes)))
	}
	if err := doc.stuck(d.dir); err != nil {
		lines = append(lines, "note: "+cli.Explain(err).Message)
	}
	if len(lines) > 1 && !d.consent.Yes || d.consent.DryRun { // otherwise only the result has the notes
		for _, note := range doc.Notes {
			lines = append(lines, "note: "+note)
		}
	}
	return printLines(lines)
}

// pace describes the throttle, and the time that the copies need under it.
func (d *drain) pace(bytes int64) string {
	rate := d.rate.Rate
	switch {
	case rate == 0 && d.limit.Foreign > 0:
		return "without a throttle of its own; one in the settings of the broker may apply"
	case rate == 0:
		return "without a throttle"
	}
	text := fmt.Sprintf("at most %s/s", cli.SizeOf(rate))
	if !d.rate.Given {
		text += " as an earlier command has set"
	}
	if seconds := min(bytes/rate, 1<<32); seconds > 0 {
		text += fmt.Sprintf(", which takes about %s or more", time.Duration(seconds)*time.Second)
	}
	return text
}

// moveAll moves replicas until a new plan has no moves, and returns that plan. A replica may have come
// between the first plan and the cordon. After an error it cancels the moves in progress.
func (d *drain) moveAll(ctx context.Context) (*plan, error) {
	for {
		if err := d.refresh(ctx); err != nil {
			return nil, err
		}
		if !d.isCordoned(d.dir) {
			return nil, cli.NewFailure(cli.ExitFailed, "changed", fmt.Sprintf("another client has removed the cordon of %s", d.dir), "")
		}
		p, err := d.planDrain(d.dir)
		if err != nil || len(p.Moves)+len(p.arriving) == 0 {
			return p, err
		}
		if len(p.arriving) > 0 { // Kafka continues them despite the cordon
			if err := diskmove.Cancel(ctx, d.cl, d.id, p.arriving); err != nil {
				return nil, err
			}
		}
		if err := retry.Do(ctx, d.cl, func(ctx context.Context) error { return d.limit.Set(ctx, d.rate.Rate) }); err != nil {
			return nil, err
		}
		if err := d.carry(ctx, p); err != nil {
			return nil, err
		}
	}
}

func (d *drain) carry(ctx context.Context, p *plan) error {
	progress := copywatch.NewProgress(len(p.Moves), p.Bytes)
	defer progress.Clear()
	for wave := range slices.Chunk(p.Moves, waveReplicas) {
		pending, err := diskmove.Carry(ctx, d.cl, wave, copywatch.New(d.cl, cmp.Or(d.rate.Rate, d.limit.Foreign)), progress)
		if err == nil {
			continue
		}
		progress.Tell("cancelling %s in progress", cli.Counted(len(pending), "move"))
		if failed := diskmove.Cancel(context.WithoutCancel(ctx), d.cl, d.id, pending); failed != nil {
			progress.Tell("note: node %d continues its moves between disks: %s", d.id, cli.Explain(failed).Message)
		}
		return err
	}
	replicas, bytes := progress.Done()
	d.moved = load{d.moved.replicas + replicas, d.moved.bytes + bytes}
	return nil
}

// othersMove reports whether replicas of other directories move. Their command shares the throttle.
func (d *drain) othersMove() bool {
	for name := range d.Futures {
		if d.Replicas[name].Dir != d.dir {
			return true
		}
	}
	return false
}

func (d *drain) removeThrottle(ctx context.Context) error {
	if d.limit.Rate > 0 && d.othersMove() {
		cli.Tell("note: the throttle stays while other replicas move between the disks of node %d; this command removes it after their end", d.id)
		return nil
	}
	return retry.Do(ctx, d.cl, func(ctx context.Context) error { return d.limit.Set(ctx, 0) })
}

// verify checks that the node needs the directory for no replica, and completes the document.
// last is a plan without moves.
func (d *drain) verify(ctx context.Context, doc *drainDocument, last *plan) error {
	doc.Damaged, doc.LongNames = last.Damaged, last.LongNames
	if err := last.stuck(d.dir); err != nil {
		return err
	}
	values, err := d.readCordons(ctx)
	if err != nil {
		return err
	}
	if doc.Remains, err = d.awaitRemains(ctx, d.dir); err != nil {
		return err
	}
	doc.Empty, doc.Notes = true, doc.Remains.notes(d.dir)
	if len(d.All) > 1 {
		doc.Steps = d.removalSteps(d.dir, doc.Remains, values.file != "" && values.file != "*")
	}
	return nil
}

// conclude prints the document, or the lines if err is nil. It returns err.
func (d *drain) conclude(document any, err error, lines []string) error {
	if *d.output == "json" {
		return cmp.Or(err, cli.PrintJSON(os.Stdout, document))
	}
	return cmp.Or(err, printLines(lines))
}

func printLines(lines []string) error {
	for _, line := range lines {
		if err := cli.PrintLine(line); err != nil {
			return err
		}
	}
	return nil
}

// cancel takes a drain back. Replicas that have moved do not return.
func (d *drain) cancel(ctx context.Context) error {
	doc := struct {
		Schema   string          `json:"schema"`
		Applied  bool            `json:"applied"`
		Moves    []diskmove.Move `json:"disk_moves"`
		Throttle bool            `json:"throttle_removed"`
		Cordon   bool            `json:"cordon_removed"`
	}{"millrace.cluster.disk.drain.cancel/v1", !d.consent.DryRun, []diskmove.Move{}, d.limit.Rate > 0 && !d.othersMove(), d.isCordoned(d.dir)}
	for name, future := range d.Futures {
		if r := d.Replicas[name]; r.Dir == d.dir {
			doc.Moves = append(doc.Moves, diskmove.Move{PartitionName: name, Broker: d.id, From: r.Dir, To: future.Dir, Size: r.Size})
		}
	}
	slices.SortFunc(doc.Moves, func(a, b diskmove.Move) int { return a.Compare(b.PartitionName) })
	cancelled, removed := "would cancel", "would remove"
	if doc.Applied {
		cancelled, removed = "cancelled", "removed"
		// The cordon goes first, because Kafka does not cancel a move out of a cordoned directory.
		err := d.uncordon(ctx, d.dir)
		if err == nil && len(doc.Moves) > 0 {
			err = diskmove.Cancel(ctx, d.cl, d.id, doc.Moves)
		}
		if err == nil {
			err = d.removeThrottle(ctx)
		}
		if err != nil {
			return err
		}
	}
	line := "no move is in progress"
	if len(doc.Moves) > 0 {
		line = cancelled + " " + cli.Counted(len(doc.Moves), "move")
	}
	if doc.Throttle {
		line += "; " + removed + " the throttle"
	}
	if doc.Cordon {
		line += "; " + removed + " the cordon"
	}
	return d.conclude(doc, nil, []string{line})
}
