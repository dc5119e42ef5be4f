package e2e

import (
	"cmp"
	"flag"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
)

var releases = flag.String("releases", "", "a directory with binaries of earlier releases, named like millrace-0.1.0; a missing one is built")

// releaseBinary is like binary.Release, but prefers the directory in the flag.
func releaseBinary(t *testing.T, number string) string {
	t.Helper()
	if *releases != "" {
		if path, err := exec.LookPath(filepath.Join(*releases, "millrace-"+number)); err == nil {
			return path
		}
	}
	return binary.Release(t, number)
}

// isAtLeast compares the numbers of two releases. As texts, 0.10.0 would come before 0.2.0.
func isAtLeast(release, other string) bool {
	return cmp.Or(cmp.Compare(len(release), len(other)), cmp.Compare(release, other)) >= 0
}
