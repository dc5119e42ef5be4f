package inspect

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
)

// Kafka creates leader-epoch-checkpoint empty, and reads it with any line end.
func TestHealthyCheckpointsAreNoDamage(t *testing.T) {
	for _, content := range []string{"", "0\r\n0\r\n"} {
		dir := filepath.Join(t.TempDir(), "logs")
		if err := Synth(vfs.OS, dir, 1, nil); err != nil {
			t.Fatal(err)
		}
		folder := filepath.Join(dir, "plain-0")
		if err := os.WriteFile(filepath.Join(folder, "leader-epoch-checkpoint"), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		list, err := engine.Look(vfs.OS, folder, "")
		if err != nil {
			t.Fatal(err)
		}
		c, err := Verify(t.Context(), vfs.OS, &list[0], func(int64) {})
		if err != nil {
			t.Fatal(err)
		}
		if len(c.Damages) > 0 {
			t.Errorf("a checkpoint of %q: %+v", content, c.Damages)
		}
	}
}
