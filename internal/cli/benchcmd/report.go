package benchcmd

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchcmd/workloadflags"
	"github.com/millrace/millrace/internal/cli/benchrun"
)

func newReport() *cobra.Command {
	c := &cobra.Command{
		Use:   "report FILE|DIR... [--html FILE] [-o FORMAT]",
		Short: "Show stored results as a table, a report, charts or benchmark lines",
		Long: `Read result files of bench run, max, sweep, ab, merge and suite, and such files in directories. -o benchstat prints Go's
benchmark format, without invalid runs. -o markdown prints tables for a document or for the summary of a CI job.`,
		Example: `  millrace bench report run.json
  millrace bench report results/ --html report.html
  millrace bench report results/ --svg docs/charts
  millrace bench report before/ -o benchstat > before.txt`,
		Args: cli.Needs("FILE..."),
	}
	end := cli.BeginFlagGroup(c, workloadflags.GroupResult)
	out := addResultFlags(c, "markdown")
	var series, svg string
	c.Flags().StringVar(&series, "series", "", "write one row for each second of each run to this CSV file")
	c.Flags().StringVar(&svg, "svg", "", "write the charts as SVG files to this directory")
	end()
	c.RunE = func(c *cobra.Command, paths []string) error {
		if err := out.check(c); err != nil {
			return err
		}
		if err := benchrun.CheckFiles(c, map[string]string{"series": series}); err != nil {
			return err
		}
		d, err := report.Read(paths...)
		if err != nil {
			return cli.NewFailure(cli.ExitFailed, "no_result", err.Error(), "use files of `millrace bench run --json FILE` or `millrace bench suite --dir DIR`")
		}
		results := d.All()
		if slices.ContainsFunc(results, func(r *bench.Result) bool { return r.Part != nil }) {
			cli.Tell("note: some results are shards of a run; millrace bench merge adds them")
		}
		switch *out.output {
		case "markdown":
			err = report.Markdown(os.Stdout, d)
		case "text":
			err = printDocument(os.Stdout, d)
			fallthrough
		default:
			if err == nil {
				err = out.print(os.Stdout, results)
			}
		}
		if err == nil && out.json != "" {
			err = benchrun.WriteFile(out.json, func(w io.Writer) error { return printResults(w, results) })
		}
		if err == nil && series != "" {
			err = benchrun.WriteFile(series, func(w io.Writer) error { return report.SeriesCSV(w, results) })
		}
		if err == nil && out.html != "" {
			err = benchrun.WriteReport(out.html, d)
		}
		if err == nil && svg != "" {
			err = writeDrawings(svg, d)
		}
		return err
	}
	return c
}

// printDocument prints comparisons, peaks and sweeps, but not single runs.
func printDocument(out io.Writer, d report.Document) error {
	w := new(bytes.Buffer)
	for _, c := range d.Comparisons {
		if err := printComparison(w, c); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	for _, peaks := range d.Peaks {
		if err := report.PeaksText(w, peaks); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	for _, s := range d.Sweeps {
		if err := printSwept(w, s); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	_, err := out.Write(cli.Visible(w.Bytes())) // the names may come from files
	return err
}

// writeDrawings writes the charts and prints their paths.
func writeDrawings(dir string, d report.Document) error {
	all, err := report.Drawings(d)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, f := range all {
		path := filepath.Join(dir, f.Name)
		if err := benchrun.WriteFile(path, func(w io.Writer) error { _, err := io.WriteString(w, f.SVG); return err }); err != nil {
			return err
		}
		cli.Tell("chart: %s", path)
	}
	return nil
}
