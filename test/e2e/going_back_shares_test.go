package e2e

import (
	"fmt"
	"testing"
)

// The states of this release have a tagged field that release 0.3.0 does not know. A share
// group keeps its position while the node changes between the two, also after a kill.
func TestAShareGroupContinuesAcrossReleases(t *testing.T) {
	t.Parallel()
	old := releaseBinary(t, "0.3.0")
	b := newBroker(t, "--port", "0", "--data-dir", t.TempDir())
	b.Set("offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	for i, program := range []string{old, millrace, old, millrace, millrace} {
		b.Command[0] = program
		b.StartAndAwait()
		value := fmt.Sprintln("record", i)
		commands(t, "-b", b.Kafka).Succeed(value, "produce", "jobs")
		if got, said, code := commands(t, "-b", b.Kafka).Run("", "consume", "jobs", "-g", "workers", "--protocol", "share", "-e"); got != value || code != 0 {
			t.Fatalf("run %d: the group gets %q, want %q: %s", i, got, value, said)
		}
		b.Kill()
	}
}
