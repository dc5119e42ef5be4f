package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

func TestVerifyReportsARemovedMetadataLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir, 0)
	firstProduce(t, b, "t")
	b.Stop()
	commands(t, dir).Must(0, "log verify")
	if err := os.RemoveAll(filepath.Join(dir, "__cluster_metadata-0")); err != nil {
		t.Fatal(err)
	}
	commands(t, dir).Expect(4, "log verify", "metadata log is missing")
}
