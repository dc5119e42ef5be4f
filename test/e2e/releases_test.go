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

// releaseBinary returns the binary of an earlier release. The quick level runs only the last release,
// except in the tests that open the data of each one.
func releaseBinary(t *testing.T, number string) string {
	t.Helper()
	if number != binary.LastRelease() {
		effort.OnlyFull(t, "it runs release "+number+", which is not the last one")
	}
	return anyReleaseBinary(t, number)
}

func anyReleaseBinary(t *testing.T, number string) string {
	t.Helper()
	if *releases != "" {
		if path, err := exec.LookPath(filepath.Join(*releases, "millrace-"+number)); err == nil {
			return path
		}
	}
	return binary.Release(t, number)
}
