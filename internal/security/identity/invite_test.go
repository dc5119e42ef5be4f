package identity

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestAStartWithTheSameSettingsKeepsTheClusterFile(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, AuthorityFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	start := func() os.FileInfo {
		if _, err := AdmitsNodes(dir, ClusterSettings{}, slog.Default(), false); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(filepath.Join(dir, clusterFile))
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	first := start()
	if !os.SameFile(first, start()) {
		t.Error("the second start has replaced the file")
	}
	if err := os.WriteFile(filepath.Join(dir, clusterFile), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if start().Size() != first.Size() {
		t.Error("a start has kept other settings")
	}
}
