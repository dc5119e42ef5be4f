package compare

import (
	"path"
	"slices"
	"testing"
)

// After a power cut, only the manifest may show that a log has had segments. A start must leave the
// other files of that log alone, so that an operator can put the segments back.
func TestStartKeepsTheFilesOfALogWithoutItsListedSegments(t *testing.T) {
	w := runScript(t, []byte{firstIsFsync, 'T', 221, 'T', 63, 'T', 68})
	w.stop('p', 2)
	filesOfLog := func() []string {
		return slices.DeleteFunc(w.files.all(t), func(name string) bool { return path.Dir(name) != "a-0" })
	}
	for _, name := range filesOfLog() {
		if path.Ext(name) == ".log" {
			must(t, w.files.Remove(path.Join(dataPath, name)))
		}
	}
	before := filesOfLog()
	w.startAfterDamage(false, false)
	if !w.partitions[0].log.Damaged() {
		t.Error("the log is not called damaged")
	}
	if after := filesOfLog(); !slices.Equal(before, after) {
		t.Errorf("the start has changed the files from %v to %v", before, after)
	}
}
