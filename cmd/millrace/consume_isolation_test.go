package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/testfile"
)

func TestConsumeHasAnIsolationLevel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := startServer(t, dir, smallCoordinators...)
	withEnv(t, nil).Succeed("", "topic", "create", "orders", "-b", server.Kafka)
	file := filepath.Join(dir, "client.properties")
	testfile.Write(t, file, "isolation.level=read_committed\n")
	expect := func(flags string, exit int, want string) {
		t.Helper()
		out, said, code := millrace(t, append([]string{"consume", "orders", "-e", "-b", server.Kafka}, strings.Fields(flags)...)...)
		if got := strings.Join(strings.Fields(out), " "); code != exit || (exit == cli.ExitOK && got != want) || (exit != cli.ExitOK && !strings.Contains(said, want)) {
			t.Errorf("%s: exit code %d, %q\n%s", flags, code, got, said)
		}
	}
	first, second := newTransactor(t, server.Kafka, "first", "orders"), newTransactor(t, server.Kafka, "second", "orders")
	first.begin("committed").end(kgo.TryCommit, 1)
	// The last record before the open transaction is aborted, and its marker lies behind the end.
	first.begin("aborted")
	second.begin("open")
	first.end(kgo.TryAbort, 4)

	expect("", cli.ExitOK, "committed aborted open")
	expect("--isolation-level read_committed", cli.ExitOK, "committed")
	expect("--isolation-level read_committed -g audit", cli.ExitOK, "committed")
	expect("--command-config "+file, cli.ExitOK, "committed")
	expect("--command-config "+file+" --isolation-level read_uncommitted", cli.ExitOK, "committed aborted open")
	expect("--isolation-level committed", cli.ExitUsage, "expected read_uncommitted or read_committed")
	expect("--isolation-level read_committed -g workers --protocol share", cli.ExitUsage, "share.isolation.level=read_committed")

	second.end(kgo.TryCommit, 5)
	expect("--isolation-level read_committed -g audit", cli.ExitOK, "open")
}
