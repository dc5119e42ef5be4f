package binary

import (
	"os/exec"
	"strings"
	"testing"
)

// .ci/run calls this test while it compiles, so that no build disturbs a test that depends on time.
func TestEachReleaseBuildsAndRuns(t *testing.T) {
	for line := range strings.Lines(releases) {
		number := strings.Fields(line)[0]
		t.Run(number, func(t *testing.T) {
			if out, err := exec.Command(Release(t, number), "version").CombinedOutput(); err != nil || !strings.HasPrefix(string(out), "millrace ") {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}
