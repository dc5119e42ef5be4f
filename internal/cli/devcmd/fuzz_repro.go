//go:build linux && !386 && !arm

package devcmd

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/fuzz"
	"github.com/millrace/millrace/fuzz/checkout"
	"github.com/millrace/millrace/fuzz/compare"
	"github.com/millrace/millrace/fuzz/input"
	"github.com/millrace/millrace/fuzz/model"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/wire/record"
)

// maxInput is the largest input in bytes. The inputs of go test -fuzz are below 100 MB.
const maxInput = 128 << 20

// shrinkTime limits the time in which one input is shrunk.
const shrinkTime = time.Minute

// reproResult is the result of one input.
type reproResult struct {
	Target string  `json:"target"`
	File   string  `json:"file"`
	Ms     float64 `json:"ms"`
	Found  string  `json:"found,omitempty"`  // the failure, or ""
	Shrunk string  `json:"shrunk,omitempty"` // the file with the shrunk input
}

// repro is one run of the command.
type repro struct {
	c                  *cobra.Command
	name               string
	quiet, shrink, raw bool
	set                targetSet
	builder            *checkout.Builder
	out                io.Writer
}

func newFuzzRepro() *cobra.Command {
	c := &cobra.Command{
		Use:   "repro FILE...",
		Short: "Run a target with an input that failed, show the bytes, and shrink it",
		Long: `FILE is an input that go test -fuzz has written. The name of its directory is the target, unless you set --target. The bytes are
shown as a hexadecimal dump with the record batches in them. The exit code is 3 if a check of a target fails.

In a checkout the target is built from the source. There --shrink writes the smaller input among the seeds of the target, so that
go test runs it from then on. Elsewhere it writes it beside FILE.`,
		Example: "  millrace fuzz repro fuzz/testdata/fuzz/FuzzSegmentRecover/*\n  millrace fuzz repro --shrink --target BatchCheck crash.txt",
		Args:    cobra.MinimumNArgs(1),
	}
	r := &repro{c: c}
	c.Flags().StringVar(&r.name, "target", "", "target (default: the name of the directory)")
	c.Flags().BoolVarP(&r.quiet, "quiet", "q", false, "do not show the bytes")
	c.Flags().BoolVar(&r.shrink, "shrink", false, "make a failing input smaller, and write it as a test")
	c.Flags().BoolVar(&r.raw, "raw", false, "FILE has only the bytes of the input, as libFuzzer writes them")
	cli.CompleteFlag(c, "target", cli.CompleteOneOf(targetNames()...))
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(_ *cobra.Command, files []string) (err error) {
		if r.set, err = loadTargets(); err != nil {
			return err
		}
		r.builder, r.out = r.set.builder(false), os.Stdout
		defer func() { err = errors.Join(err, fuzz.Stop(), r.builder.Close()) }()
		if *output == "json" {
			r.out = io.Discard
		}
		var results []reproResult
		failed := 0
		for _, file := range files {
			result, err := r.runFile(file)
			if err != nil {
				return err
			}
			results = append(results, result)
			if result.Found != "" {
				failed++
			}
		}
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, struct {
				Schema  string        `json:"schema"`
				Results []reproResult `json:"results"`
			}{"millrace.fuzz.repro/v1", results})
		}
		if err != nil || failed == 0 {
			return err
		}
		return cli.NewFailure(cli.ExitUnhealthy, "target_failed", fmt.Sprintf("%d of %s failed", failed, cli.Counted(len(files), "input")),
			"FUZZING.md explains how to report it")
	}
	return c
}

// load returns the target of a file and its values.
func (r *repro) load(file string) (t target, values []any, err error) {
	whole, err := filepath.Abs(file)
	if err != nil {
		return t, nil, err
	}
	if t, err = r.set.find(r.c, cmp.Or(r.name, filepath.Base(filepath.Dir(whole)))); err != nil && r.name == "" {
		err = cli.Usage(r.c, fmt.Errorf("the directory of %s is not the name of a target; set one with --target", file))
	}
	if err == nil && r.set.root == "" && !t.known.IsLinked() {
		err = cli.Usage(r.c, fmt.Errorf("%s is a test of its own package; run this command in a checkout of Millrace", t.Name))
	}
	if err != nil {
		return t, nil, err
	}
	text, err := readAtMost(file, maxInput)
	if err != nil {
		return t, nil, err
	}
	if r.raw {
		text = input.Append(nil, []any{text})
	}
	types, expected := input.Types(string(text)), t.Name
	if r.set.root == "" {
		types, expected = t.known.Arguments(), fmt.Sprintf("%s (%s)", t.Name, t.known.Names)
	}
	if values, err = input.Parse(string(text), types); err != nil {
		err = fmt.Errorf("%s is not an input of %s: %w", file, expected, err)
	}
	return t, values, err
}

// run returns the failure of an input, or "".
func (r *repro) run(t target, values []any) (string, error) {
	text := input.Append(nil, values)
	if r.set.root != "" {
		return r.builder.Run(r.c.Context(), t.Target, text)
	}
	own, err := input.Parse(string(text), t.known.Arguments()) // a copy, which the target may change
	if err != nil {
		return "", err
	}
	return t.known.Run(own), nil
}

func (r *repro) runFile(file string) (result reproResult, err error) {
	t, values, err := r.load(file)
	if err == nil && r.set.root != "" {
		err = r.builder.Build(r.c.Context(), t.Package)
	}
	if err != nil {
		return result, err
	}
	result = reproResult{Target: t.Name, File: file}
	fmt.Fprintf(r.out, "%s %s\n", t.Name, file)
	if !r.quiet && !r.shrink {
		r.show(t, values)
	}
	begin := time.Now()
	if result.Found, err = r.run(t, values); err != nil {
		return result, err
	}
	took := time.Since(begin).Round(time.Microsecond)
	result.Ms = took.Seconds() * 1000
	if result.Found == "" {
		where := "in the checkout"
		if r.set.root == "" {
			where = "in this binary"
		}
		fmt.Fprintf(r.out, "  passed (%v) %s\n", took, where)
		return result, nil
	}
	if r.shrink {
		if err := r.shrinkInput(t, values, &result); err != nil {
			return result, err
		}
	}
	fmt.Fprintf(r.out, "  FAILED after %v: %s\n", took, result.Found)
	return result, nil
}

// shrinkInput writes the smallest input that it finds with a failure of the same kind.
func (r *repro) shrinkInput(t target, values []any, result *reproResult) (err error) {
	panics := func(found string) bool { return strings.Contains(found, "panic: ") }
	begin, tries := time.Now(), 0
	if b, ok := values[0].([]byte); ok && len(values) == 1 { // only a written-out script can lose operations
		values = []any{compare.Expand(t.Name, model.Expand(t.Name, b))}
	}
	small := input.Shrink(values, func(candidate []any) bool {
		if err != nil || time.Since(begin) > shrinkTime {
			return false
		}
		var found string
		tries++
		if found, err = r.run(t, candidate); found == "" || panics(found) != panics(result.Found) {
			return false
		}
		result.Found = found
		return true
	})
	if err != nil {
		return err
	}
	dir := filepath.Dir(result.File)
	if r.set.root != "" {
		dir = r.set.path(t.Seeds())
	}
	if result.Shrunk, err = writeInput(dir, "shrunk-", small); err != nil {
		return err
	}
	fmt.Fprintf(r.out, "  shrunk in %s to %s\n", cli.Counted(tries, "run"), result.Shrunk)
	if r.set.root != "" {
		fmt.Fprintf(r.out, "  it is a test now: go test ./%s -run Fuzz%s/%s\n", t.Package, t.Name, filepath.Base(result.Shrunk))
	}
	if !r.quiet {
		r.show(t, small)
	}
	return nil
}

func (r *repro) show(t target, values []any) {
	showInput(r.out, t.argumentNames(len(values)), values)
	if len(values) == 1 {
		b, _ := values[0].([]byte)
		if script := compare.Describe(t.Name, b) + model.Describe(t.Name, b); script != "" {
			fmt.Fprintf(r.out, "  script: %s\n", script)
		}
	}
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
			fmt.Fprintf(w, "    %08x  a batch of %s, offsets %d to %d, %d records, %v: %s\n",
				len(b)-len(rest), cli.Counted(len(batch), "byte"), batch.BaseOffset(), batch.LastOffset(),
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
