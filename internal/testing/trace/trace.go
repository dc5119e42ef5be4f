// Package trace runs the traces of a package: scripts of commands together with their output. The
// files are testdata/*.trace, in the format of github.com/cockroachdb/datadriven:
//
//	# A comment.
//	command argument name=value
//	another command
//	----
//	the output of both commands, up to an empty line
//
// `go test -run Traces -rewrite` writes the current output into the files.
package trace

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// Block runs the commands of one block, one in each line, and returns their output.
type Block func(lines []string) string

// Run runs each trace as a subtest. It calls start once for each file, so that each trace begins
// with a new state.
func Run(t *testing.T, start func(t *testing.T) Block) {
	files, err := filepath.Glob("testdata/*.trace")
	if err != nil || len(files) == 0 {
		t.Fatalf("no traces: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			run := start(t)
			datadriven.RunTest(t, file, func(_ *testing.T, d *datadriven.TestData) string {
				script := d.Cmd // the library has split the first line into its words
				for _, arg := range d.CmdArgs {
					script += " " + arg.String()
				}
				if d.Input != "" {
					script += "\n" + d.Input
				}
				return run(strings.Split(script, "\n"))
			})
		})
	}
}
