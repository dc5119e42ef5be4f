//go:build linux && !386 && !arm

package devcmd

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/fuzz"
	"github.com/millrace/millrace/fuzz/checkout"
	"github.com/millrace/millrace/fuzz/input"
	"github.com/millrace/millrace/internal/cli"
)

// NewFuzz returns the command fuzz.
func NewFuzz() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "fuzz",
		Short: "Fuzz the storage format, the protocol and the log; reproduce failures",
		Long: `A target runs a piece of code with arbitrary bytes and checks the result. go test -fuzz writes each input that fails to a small
text file. repro runs such a file again, and run searches for more. In a checkout of the source, all commands build and test that
source. Elsewhere they use the targets in this binary. FUZZING.md has the threat model and explains how to add a target.`,
		Example: "  millrace fuzz list\n  millrace fuzz repro fuzz/testdata/fuzz/FuzzEngineLog/killed-after-a-deletion",
	}, newFuzzList(), newFuzzRepro(), newFuzzCorpusAdd(), newFuzzRun())
}

func targetNames() (names []string) {
	for _, t := range fuzz.Targets {
		names = append(names, t.Name)
	}
	return names
}

// target is a fuzz target of the checkout or of this binary.
type target struct {
	checkout.Target              // Package is "" outside a checkout
	known           *fuzz.Target // the row in the table of this binary; nil for a newer target
}

// argumentNames returns a name for each of n arguments.
func (t target) argumentNames(n int) (names []string) {
	if t.known != nil && len(strings.Fields(t.known.Names)) == n {
		return strings.Fields(t.known.Names)
	}
	for i := range n {
		names = append(names, fmt.Sprint("argument ", i+1))
	}
	return names
}

// targetSet has the targets of the checkout around the current directory, or else of this binary.
type targetSet struct {
	root    string // "" outside a checkout
	targets []target
}

func loadTargets() (s targetSet, err error) {
	if s.root = checkout.Root(); s.root == "" {
		for _, name := range targetNames() {
			s.targets = append(s.targets, target{checkout.Target{Name: name}, fuzz.Find(name)})
		}
		return s, nil
	}
	found, err := checkout.Targets(s.root)
	for _, t := range found {
		s.targets = append(s.targets, target{t, fuzz.Find(t.Name)})
	}
	return s, err
}

func (s targetSet) find(c *cobra.Command, name string) (target, error) {
	var names []string
	for _, t := range s.targets {
		if t.Name == strings.TrimPrefix(name, "Fuzz") {
			return t, nil
		}
		names = append(names, t.Name)
	}
	f := cli.Usage(c, fmt.Errorf("unknown target %q", name))
	f.Hint = cli.DidYouMean(name, names, "millrace fuzz list shows all targets")
	return target{}, f
}

// builder returns a builder that reports each build. The caller closes it.
func (s targetSet) builder(guided bool) *checkout.Builder {
	return &checkout.Builder{Root: s.root, Guided: guided, OnBuild: func(pkg string) {
		fmt.Fprintf(os.Stderr, "building %s in %s (the first build takes a few minutes)\n", pkg, s.root)
	}}
}

// path returns the path of a file of the checkout, as seen from the current directory.
func (s targetSet) path(name string) string {
	name = filepath.Join(s.root, name)
	if dir, err := os.Getwd(); err == nil {
		if relative, err := filepath.Rel(dir, name); err == nil {
			return relative
		}
	}
	return name
}

// writeInput writes an input file into a directory, and returns its path. The name is its hash.
func writeInput(dir, prefix string, values []any) (string, error) {
	text := input.Append(nil, values)
	sum := sha256.Sum256(text)
	path := filepath.Join(dir, prefix+hex.EncodeToString(sum[:8]))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return path, os.WriteFile(path, text, 0o644)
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
		set, err := loadTargets()
		if err != nil {
			return err
		}
		for _, t := range set.targets {
			row := target{t.Name, t.Comment, []string{}}
			if t.known != nil {
				row.About, row.Arguments = t.known.About, strings.Fields(t.known.Names)
			}
			all = append(all, row)
			if set.root == "" && !t.known.IsLinked() {
				row.About += " (only in a checkout)"
			}
			rows = append(rows, []string{row.Name, strings.Join(row.Arguments, ", "), row.About})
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

func newFuzzCorpusAdd() *cobra.Command {
	c := &cobra.Command{
		Use:   "corpus-add FILE...",
		Short: "Create seeds from real files: segments, journals, indexes, checkpoints",
		Long: `FILE is a file of a log directory of Millrace or Kafka. Its bytes become inputs of the targets that read such files. Seeds
contain the records of the file, so use only files with public content.`,
		Example: "  millrace fuzz corpus-add millrace-data/orders-0/*.log\n  millrace fuzz corpus-add --dir seeds 00000000000000000000.timeindex",
		Args:    cobra.MinimumNArgs(1),
	}
	dir := c.Flags().String("dir", "", "directory of the seeds of all targets (default: beside the tests of the checkout)")
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, files []string) error {
		set, err := loadTargets()
		if err != nil {
			return err
		}
		if *dir == "" && set.root == "" {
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
				return cli.Usage(c, fmt.Errorf("no target reads a file with the name %s (docs/format.md lists the files)", filepath.Base(file)))
			}
			for _, s := range seeds {
				t, err := set.find(c, s.Target)
				if err != nil {
					return err
				}
				into := filepath.Join(*dir, "Fuzz"+t.Name)
				if *dir == "" {
					into = set.path(t.Seeds())
				}
				path, err := writeInput(into, "", s.Input)
				if err != nil {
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
		_, err = fmt.Println(strings.Join(written, "\n"))
		return err
	}
	return c
}
