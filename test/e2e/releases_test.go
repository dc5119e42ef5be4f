package e2e

import (
	"flag"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/effort"
)

var releases = flag.String("releases", "", "a directory with binaries of earlier releases, named like millrace-0.1.0; a missing one is built")

// releaseBinary returns the binary of an earlier release. The quick level skips the tests of
// release 0.1.0, because a new machine has to compile each release that it uses.
func releaseBinary(t *testing.T, number string) string {
	t.Helper()
	if *releases != "" {
		if path, err := exec.LookPath(filepath.Join(*releases, "millrace-"+number)); err == nil {
			return path
		}
	}
	if number == "0.1.0" {
		effort.OnlyFull(t, "compiles release 0.1.0")
	}
	return binary.Release(t, number)
}
