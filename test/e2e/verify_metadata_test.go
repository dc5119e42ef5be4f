package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestVerifyReportsARemovedMetadataLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir, 0)
	firstProduce(t, b, "t")
	b.stop()
	if out, err := exec.Command(millrace, "log", "verify", dir).CombinedOutput(); err != nil {
		t.Fatalf("the whole directory: %v\n%s", err, out)
	}
	if err := os.RemoveAll(filepath.Join(dir, "__cluster_metadata-0")); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(millrace, "log", "verify", dir).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 4 || !strings.Contains(string(out), "metadata log is missing") {
		t.Errorf("without the metadata log: %v\n%s", err, out)
	}
}
