package binary

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

// The commits of earlier releases. This build opens their data, and forms a cluster with their
// nodes during an upgrade.
const (
	FirstRelease  = "4aeec87679b769c30eeac16051a537f66cd81060" // no journal, no transactions
	SecondRelease = "f8a8a2bc5c64c010d5d3f33c273260045f8c792b" // journal, cluster level 2
	ThirdRelease  = "a2094fa8712c2dba484a080db5f1c058e1dcbdd3" // cluster level 3
)

var errNoHistory = errors.New("its commit is not in this clone, or git is missing; git fetch --unshallow brings the commit")

// Release returns the binary of an earlier release. The first call on a machine builds it from the
// history of the repository, and keeps it in millrace-test below os.UserCacheDir. Release skips the
// test if the history is missing.
func Release(t testing.TB, commit string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(cache, "millrace-test", runtime.GOOS+"-"+runtime.GOARCH, "millrace-"+commit[:7])
	err = withLock(path, func() error {
		if _, err := os.Stat(path); err == nil {
			return nil
		}
		return buildCommit(commit, t.TempDir(), path)
	})
	if errors.Is(err, errNoHistory) {
		t.Skipf("%s cannot be built: %v", filepath.Base(path), err)
	} else if err != nil {
		t.Fatal(err)
	}
	return path
}

// buildCommit unpacks a commit in dir and builds it. An interrupted build leaves no file at output.
func buildCommit(commit, dir, output string) error {
	root, err := moduleRoot()
	if err != nil || exec.Command("git", "-C", root, "cat-file", "-e", commit+"^{commit}").Run() != nil {
		return errNoHistory
	}
	source, err := exec.Command("git", "-C", root, "archive", "--format=tar", commit).Output()
	if err != nil {
		return fmt.Errorf("git archive %s: %w", commit, err)
	}
	untar := exec.Command("tar", "-x", "-C", dir)
	untar.Stdin = bytes.NewReader(source)
	if out, err := untar.CombinedOutput(); err != nil {
		return fmt.Errorf("tar: %w\n%s", err, out)
	}
	if err := build(dir, output+".new"); err != nil {
		return err
	}
	return os.Rename(output+".new", output)
}
