package binary

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// releases has a line with the number and the commit of each earlier release. This build opens
// their data, and forms a cluster with their nodes during an upgrade. .ci/api reads the file, too.
//
//go:embed releases.txt
var releases string

var errNoHistory = errors.New("its commit is not in this clone, or git is missing; git fetch --unshallow brings the commit")

// Release returns the binary of an earlier release, such as "0.3.0". The first call on a machine
// builds it from the history of the repository, and keeps it in millrace-test below
// os.UserCacheDir. Release skips the test if the history is missing.
//
// A new machine needs about a minute to compile a release. So the quick level has only the last
// one, and the first one with a journal.
func Release(t testing.TB, number string) string {
	t.Helper()
	words := strings.Fields(releases)
	i := slices.Index(words, number)
	if i < 0 {
		t.Fatalf("releases.txt has no release %s", number)
	}
	if isLast := i == len(words)-2; !isLast && number != "0.2.0" {
		effort.OnlyFull(t, "it compiles release "+number)
	}
	commit := words[i+1]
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
		t.Skipf("release %s cannot be built: %v", number, err)
	} else if err != nil {
		t.Fatal(err)
	}
	return path
}

// quickCompile turns inlining off, which saves a third of the time.
const quickCompile = "-gcflags=github.com/millrace/millrace/...=-l -dwarf=false"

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
	if err := build(dir, output+".new", quickCompile); err != nil {
		return err
	}
	return os.Rename(output+".new", output)
}
