//go:build linux && !386 && !arm

package devcmd

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/fuzz"
	"github.com/millrace/millrace/fuzz/input"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/wire/record"
)

// NewFuzz returns the command fuzz.
func NewFuzz() *cobra.Command {
	c := &cobra.Command{
		Use:   "fuzz",
		Short: "Fuzz the storage format, the protocol and the log; reproduce failures",
		Long: `A target runs a piece of code with arbitrary bytes and checks the result. go test -fuzz writes each input that fails to a small
text file. repro runs such a file on any machine. run searches for more failures, and needs a checkout of the source. FUZZING.md
has the threat model and explains how to add a target.`,
		Example: "  millrace fuzz list\n  millrace fuzz repro fuzz/testdata/fuzz/FuzzEngineLog/0c04cb95b0183bac",
		Args:    cli.SubcommandsOnly,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newFuzzList(), newFuzzRepro(), newFuzzCorpusAdd(), newFuzzRun())
	return c
}

func targetNames() (names []string) {
	for _, t := range fuzz.Targets {
		names = append(names, t.Name)
	}
	return names
}

func findTarget(c *cobra.Command, name string) (*fuzz.Target, error) {
	if t := fuzz.Find(name); t != nil {
		return t, nil
	}
	f := cli.Usage(c, fmt.Errorf("unknown target %q", name))
	f.Hint = cli.DidYouMean(name, targetNames(), "millrace fuzz list shows all targets")
	return nil, f
}

func newFuzzList() *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List the fuzz targets and the checks that they make",
		Example: "  millrace fuzz list\n  millrace fuzz list -o json | jq -r '.targets[].name'",
		Args:    cli.Needs(),
	}
	output := cli.AddOutput(c, "table", "json")
	c.RunE = func(*cobra.Command, []string) error {
		type target struct {
			Name      string   `json:"name"`
			About     string   `json:"about"`
			Arguments []string `json:"arguments"`
		}
		var all []target
		rows := [][]string{{"TARGET", "INPUT", "CHECK"}}
		for _, t := range fuzz.Targets {
			all = append(all, target{t.Name, t.About, strings.Fields(t.Names)})
			rows = append(rows, []string{t.Name, strings.ReplaceAll(t.Names, " ", ", "), t.About})
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, struct {
				Schema  string   `json:"schema"`
				Targets []target `json:"targets"`
			}{"millrace.fuzz.list/v1", all})
		}
		return cli.PrintTable(os.Stdout, rows)
	}
	return c
}

// maxInput is the largest input in bytes. The inputs of go test -fuzz are below 100 MB.
const maxInput = 128 << 20

func newFuzzRepro() *cobra.Command {
	c := &cobra.Command{
		Use:   "repro FILE...",
		Short: "Run a target with an input that failed, and show the bytes",
		Long: `FILE is an input that go test -fuzz has written. The name of its directory is the target, unless you set --target. The bytes are
shown as a hexadecimal dump with the record batches in them. The exit code is 3 if a check of a target fails.`,
		Example: "  millrace fuzz repro fuzz/testdata/fuzz/FuzzSegmentRecover/*\n  millrace fuzz repro --target BatchCheck crash.txt",
		Args:    cobra.MinimumNArgs(1),
	}
	name := c.Flags().String("target", "", "target (default: the name of the directory)")
	quiet := c.Flags().BoolP("quiet", "q", false, "do not show the bytes")
	cli.CompleteFlag(c, "target", cli.CompleteOneOf(targetNames()...))
	output := cli.AddOutput(c, "text", "json")
	type result struct {
		Target string  `json:"target"`
		File   string  `json:"file"`
		Ms     float64 `json:"ms"`
		Found  string  `json:"found,omitempty"` // the failure, or ""
	}
	c.RunE = func(c *cobra.Command, files []string) (err error) {
		defer func() { err = errors.Join(err, fuzz.Stop()) }()
		out := bufio.NewWriter(os.Stdout)
		if *output == "json" {
			out.Reset(io.Discard)
		}
		var results []result
		failed := 0
		for _, file := range files {
			from := *name
			if from == "" {
				from = filepath.Base(filepath.Dir(file))
				if fuzz.Find(from) == nil {
					return cli.Usage(c, fmt.Errorf("the directory of %s is not the name of a target; set one with --target", file))
				}
			}
			target, err := findTarget(c, from)
			if err != nil {
				return err
			}
			text, err := readAtMost(file, maxInput)
			if err != nil {
				return err
			}
			values, err := input.Parse(string(text), target.Arguments())
			if err != nil {
				return fmt.Errorf("%s is not an input of %s (%s): %w", file, target.Name, target.Names, err)
			}
			fmt.Fprintf(out, "%s %s\n", target.Name, file)
			if !*quiet {
				showInput(out, strings.Fields(target.Names), values)
			}
			if err := out.Flush(); err != nil { // the target may take long, or end the process
				return err
			}
			begin := time.Now()
			found := target.Run(values)
			took := time.Since(begin).Round(time.Microsecond)
			results = append(results, result{target.Name, file, took.Seconds() * 1000, found})
			if found == "" {
				fmt.Fprintf(out, "  passed (%v)\n", took)
			} else {
				failed++
				fmt.Fprintf(out, "  FAILED after %v: %s\n", took, found)
			}
		}
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, struct {
				Schema  string   `json:"schema"`
				Results []result `json:"results"`
			}{"millrace.fuzz.repro/v1", results})
		}
		if err = errors.Join(err, out.Flush()); err != nil || failed == 0 {
			return err
		}
		return cli.NewFailure(cli.ExitUnhealthy, "target_failed", fmt.Sprintf("%d of %s failed", failed, cli.Counted(len(files), "input")), "FUZZING.md explains how to report it")
	}
	return c
}

func readAtMost(file string, most int64) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, most+1))
	if err == nil && int64(len(b)) > most {
		err = fmt.Errorf("%s is larger than %d MiB", file, most>>20)
	}
	return b, err
}

// showInput prints the values of an input. For bytes it lists the record batches and prints the
// first KiB.
func showInput(w io.Writer, names []string, input []any) {
	const most = 1 << 10
	for i, v := range input {
		b, isBytes := v.([]byte)
		if !isBytes {
			fmt.Fprintf(w, "  %s: %#v\n", names[i], v)
			continue
		}
		fmt.Fprintf(w, "  %s: %s\n", names[i], cli.Counted(len(b), "byte"))
		for rest := b; ; {
			batch, after, err := record.Next(rest)
			if err != nil {
				break
			}
			state := "valid"
			if err := batch.CheckHeader(); err != nil {
				state = err.Error()
			} else if record.CRC32C(batch[21:]) != batch.CRC() {
				state = "wrong checksum"
			}
			fmt.Fprintf(w, "    %08x  a batch of %s, offsets %d to %d, %d records, %v: %s\n", len(b)-len(rest), cli.Counted(len(batch), "byte"), batch.BaseOffset(), batch.LastOffset(),
				batch.Count(), batch.Codec(), state)
			rest = after
		}
		for line := range strings.Lines(hex.Dump(b[:min(len(b), most)])) {
			fmt.Fprint(w, "    ", line)
		}
		if len(b) > most {
			fmt.Fprintf(w, "    ... and %s\n", cli.Counted(len(b)-most, "byte"))
		}
	}
}

func newFuzzCorpusAdd() *cobra.Command {
	c := &cobra.Command{
		Use:   "corpus-add FILE...",
		Short: "Create seeds from real files: segments, indexes, checkpoints, snapshots",
		Long: `FILE is a file of a log directory of Millrace or Kafka. Its bytes become inputs of the targets that read such files. Seeds
contain the records of the file, so use only files with public content.`,
		Example: "  millrace fuzz corpus-add millrace-data/orders-0/*.log\n  millrace fuzz corpus-add --dir seeds 00000000000000000000.timeindex",
		Args:    cobra.MinimumNArgs(1),
	}
	dir := c.Flags().String("dir", "fuzz/testdata/fuzz", "directory of the seeds of all targets")
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, files []string) error {
		if !c.Flags().Changed("dir") && checkout() != nil {
			return cli.Usage(c, errors.New("this is not a checkout of Millrace; set a directory for the seeds with --dir"))
		}
		written := []string{}
		for _, file := range files {
			f, err := os.Open(file)
			if err != nil {
				return err
			}
			// Seeds are small, and the first batches of a segment are enough.
			content, err := io.ReadAll(io.LimitReader(f, 1<<20))
			if err = errors.Join(err, f.Close()); err != nil {
				return err
			}
			seeds := fuzz.Seeds(file, content)
			if len(seeds) == 0 {
				return cli.Usage(c, fmt.Errorf("no target reads a file with the name %s (expected .log, .index, .timeindex, .snapshot or a checkpoint)", filepath.Base(file)))
			}
			for _, s := range seeds {
				text := input.Append(nil, s.Input)
				sum := sha256.Sum256(text)
				path := filepath.Join(*dir, "Fuzz"+s.Target, hex.EncodeToString(sum[:8]))
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					return err
				}
				if err := os.WriteFile(path, text, 0o644); err != nil {
					return err
				}
				written = append(written, path)
			}
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, struct {
				Schema string   `json:"schema"`
				Files  []string `json:"files"`
			}{"millrace.fuzz.corpus-add/v1", written})
		}
		_, err := fmt.Println(strings.Join(written, "\n"))
		return err
	}
	return c
}

func newFuzzRun() *cobra.Command {
	c := &cobra.Command{
		Use:     "run [TARGET...]",
		Short:   "Search for inputs that fail, in a checkout (go test -fuzz)",
		Example: "  millrace fuzz run SegmentRecover --time 10m\n  millrace fuzz run",
		Args:    cobra.ArbitraryArgs,
	}
	var length time.Duration
	cli.AddDuration(c, &length, "time", time.Minute, "duration for each target")
	cli.CompleteFlag(c, "time", cli.CompleteNothing)
	c.ValidArgsFunction = func(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return targetNames(), cobra.ShellCompDirectiveNoFileComp
	}
	c.RunE = func(c *cobra.Command, names []string) error {
		if err := checkout(); err != nil {
			return cli.Usage(c, err)
		}
		if length <= 0 {
			return cli.Usage(c, fmt.Errorf("--time %v: must be more than 0", length))
		}
		if len(names) == 0 {
			names = targetNames()
		}
		var targets []*fuzz.Target
		for _, name := range names {
			t, err := findTarget(c, name)
			if err != nil {
				return err
			}
			targets = append(targets, t)
		}
		for _, t := range targets {
			fmt.Fprintln(os.Stderr, "==", t.Name)
			run := exec.CommandContext(c.Context(), "go", "test", "./fuzz", "-run", "^$", "-fuzz", "^Fuzz"+t.Name+"$", "-fuzztime", length.String())
			run.Stdout, run.Stderr = os.Stdout, os.Stderr
			run.Cancel = func() error { return run.Process.Signal(os.Interrupt) }
			run.WaitDelay = 10 * time.Second
			if err := run.Run(); err != nil {
				return cli.NewFailure(cli.ExitUnhealthy, "target_failed", fmt.Sprintf("%s: %v", t.Name, err), "the input is in fuzz/testdata/fuzz; show it with `millrace fuzz repro FILE`")
			}
		}
		return nil
	}
	return c
}

// checkout returns an error unless the current directory is the top directory of Millrace's source,
// which go test -fuzz needs.
func checkout() error {
	// For example github.com/millrace/millrace/fuzz.
	module := reflect.TypeOf(fuzz.Target{}).PkgPath()
	text, err := readAtMost("go.mod", 1<<20)
	if err != nil || !strings.HasPrefix(string(text), "module "+filepath.Dir(module)+"\n") {
		return errors.New("go test -fuzz needs the top directory of a checkout of Millrace; list, repro and corpus-add work anywhere")
	}
	return nil
}
