package e2e

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// The commits of earlier releases. This build opens their data, and forms a cluster with their
// nodes during an upgrade.
const (
	firstRelease  = "4aeec87679b769c30eeac16051a537f66cd81060" // no journal, no transactions
	secondRelease = "f8a8a2bc5c64c010d5d3f33c273260045f8c792b" // journal, cluster level 2
)

var releases = flag.String("releases", "", "a directory with binaries of earlier releases, named like millrace-4aeec87; a missing one is built")

var releaseBuildMu sync.Mutex

// releaseBinary returns the binary of an earlier release. It is built from the history of this
// repository, once for all tests.
func releaseBinary(t *testing.T, commit string) string {
	t.Helper()
	releaseBuildMu.Lock()
	defer releaseBuildMu.Unlock()
	name := "millrace-" + commit[:7]
	if *releases != "" {
		if binary, err := exec.LookPath(filepath.Join(*releases, name)); err == nil {
			return binary
		}
	}
	binary := filepath.Join(scratch, name)
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Skipf("%s cannot be built: this is not a git repository, or git is missing: %v", name, err)
	}
	git := func(args ...string) *exec.Cmd {
		c := exec.Command("git", args...)
		c.Dir = strings.TrimSpace(string(top))
		return c
	}
	if git("cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("%s cannot be built: its commit is not in this clone; git fetch --unshallow brings it", name)
	}
	source, err := git("archive", "--format=tar", commit).Output()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	untar := exec.Command("tar", "-x", "-C", dir)
	untar.Stdin = bytes.NewReader(source)
	if out, err := untar.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	build := exec.Command("go", "build", "-trimpath", "-o", binary, "./cmd/millrace")
	build.Dir, build.Env = dir, append(build.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", name, err, out)
	}
	return binary
}
