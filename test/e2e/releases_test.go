package e2e

import (
	"flag"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/effort"
)

var releases = flag.String("releases", "", "a directory with binaries of earlier releases, named like millrace-4aeec87; a missing one is built")

// releaseBinary returns the binary of an earlier release. The quick level skips the tests of the
// first release, because a new machine has to compile each release that it uses.
func releaseBinary(t *testing.T, commit string) string {
	t.Helper()
	if *releases != "" {
		if path, err := exec.LookPath(filepath.Join(*releases, "millrace-"+commit[:7])); err == nil {
			return path
		}
	}
	if commit == binary.FirstRelease {
		effort.OnlyFull(t, "compiles the first release")
	}
	return binary.Release(t, commit)
}
