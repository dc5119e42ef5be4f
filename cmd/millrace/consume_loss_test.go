//go:build linux && !386 && !arm

package main

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// After a power cut in the mode os, new records get the offsets of the lost ones. A group reads
// them, whether its committed offset is above or below the new end.
func TestConsumeContinuesAfterALostTail(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("orders", 1, "millrace.durability=os")
	commands := tool(t, "-b", k.Addr())
	consume := func(flags, want string, warns bool) {
		t.Helper()
		out, said, exit := commands.Run("", strings.Fields("consume orders "+flags)...)
		warned := strings.Contains(said, "orders partition 0 has lost records that were read before offset 4; the group continues at offset 1")
		if exit != 0 || out != want || warned != warns {
			t.Errorf("%s: exit code %d, %q, want %q\n%s", flags, exit, out, want, said)
		}
	}
	commands.Succeed("kept\n", "produce", "orders")
	k.Restart() // a clean stop syncs
	commands.Succeed("a\nb\nc\n", "produce", "orders")
	for _, group := range []string{"count", "above", "committed", "below"} {
		consume("-e -g "+group, "kept\na\nb\nc\n", false)
	}
	k.PowerCut()

	consume("-e -g above", "", true)
	commands.Succeed("d\n", "produce", "orders")
	consume("-n 1 -g count", "d\n", true)
	consume("-e -g above", "d\n", true)
	consume("-e -g above", "", false)
	consume("-e -g committed --isolation-level read_committed", "d\n", true)
	commands.Succeed("e\nf\ng\n", "produce", "orders")
	consume("-e -g below", "d\ne\nf\ng\n", true)
}

// Without a group the command does not go to another offset by itself. It names that offset.
func TestConsumeWithoutAGroupEndsAtALostTail(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("orders", 1, "millrace.durability=os")
	commands := tool(t, "-b", k.Addr())
	commands.Succeed("kept\n", "produce", "orders")
	k.Restart()
	commands.Succeed("a\nb\nc\n", "produce", "orders")
	fetches := k.Fail(kafkatest.Fetch, "") // only counts
	_, end := commands.Begin("consume orders")
	wait.For(t, "the fetch after the records", func() bool { return fetches.Hits() > 1 })
	k.PowerCut()
	if _, said, exit := end(); exit != cli.ExitFailed || !strings.Contains(said, "use -p 0 -o 1") {
		t.Errorf("exit code %d\n%s", exit, said)
	}
}
