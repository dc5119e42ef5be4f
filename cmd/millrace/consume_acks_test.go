//go:build linux && !386 && !arm

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// A leader holds an acknowledgement while the share coordinator stalls. With -e or -n, consume waits
// only 10 s for it.
func TestAShareConsumerWithoutAnEndOutlastsAStalledAcknowledgement(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	k.Fail(kafkatest.ShareAcknowledge, "").Delay(11 * time.Second).Once()
	command, output := startInto(t, "consume", "t", "-g", "g", "--protocol", "share", "--timeout", "2m", "-b", k.Addr())
	for _, value := range []string{"first", "second"} {
		k.Produce("t", kafkatest.Record{Value: value})
		wait.For(t, "the "+value+" record", func() bool { return strings.Contains(output(), value) || hasEnded(command) })
	}
	if hasEnded(command) {
		t.Errorf("the command has ended after %q", output())
	}
}
