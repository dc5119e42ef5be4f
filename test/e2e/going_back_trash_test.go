package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A stop leaves the file of an unfinished compaction and a deleted topic behind. Release 0.3.0
// does not know such a stop. It serves the directory, and this release frees what remains.
func TestRelease0_3_0ServesADirectoryWithTrash(t *testing.T) {
	t.Parallel()
	old := releaseBinary(t, "0.3.0")
	const huge = 1 << 40 // holes take no space, but their removal takes the same steps
	dir := t.TempDir()
	b := start(t, dir, 0, "log.segment.delete.delay.ms=200")
	for _, topic := range []string{"kept", "deleted"} {
		create(t, b, topic, 1, map[string]string{"segment.bytes": "1048576"})
		fill(t, b, topic, 5, 600<<10, 1<<20)
	}
	b.Stop()
	cleaned := filepath.Join(dir, "kept-0/00000000000000000001.log.cleaned")
	testfile.Write(t, cleaned, "")
	for _, name := range []string{cleaned, filepath.Join(dir, "deleted-0/00000000000000000001.log")} {
		if err := os.Truncate(name, huge); err != nil {
			t.Fatal(err)
		}
	}
	trash := func(patterns ...string) (names []string) {
		for _, pattern := range patterns {
			found, _ := filepath.Glob(filepath.Join(dir, pattern)) // the patterns are valid
			names = append(names, found...)
		}
		return names
	}
	const (
		segment = "kept-0/*1.log*.deleted"
		folder  = "*-delete/*1.log*"
		note    = "millrace-trash"
	)

	b.StartAndAwait()
	want := committedValues(t, b, "kept") // opens the log
	if _, err := kadm.NewClient(b.Client()).DeleteTopic(bounded(t), "deleted"); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the removal to begin", func() bool {
		large := trash(segment, folder)
		return len(large) == 2 && slices.ContainsFunc(large, func(name string) bool {
			info, err := os.Stat(name)
			return err == nil && info.Size() < huge
		})
	})
	b.Stop()
	left := trash(segment, folder, note)
	if len(left) != 3 {
		t.Fatalf("the stop has left %v", left)
	}
	for _, name := range left[:2] { // release 0.3.0 would take the steps for all holes
		if err := os.Truncate(name, 100<<10); err != nil {
			t.Fatal(err)
		}
	}

	for _, program := range []string{old, millrace} {
		b.Command[0] = program
		b.StartAndAwait()
		client := b.Client()
		brokertest.Produce(t, client, &kgo.Record{Topic: "kept", Value: []byte(program)})
		want = append(want, program)
		if got := committedValues(t, b, "kept"); !slices.Equal(got, want) {
			t.Errorf("%s serves %d records, want %d", program, len(got), len(want))
		}
		if topics, err := kadm.NewClient(client).ListTopics(bounded(t)); err != nil || !slices.Equal(topics.Names(), []string{"kept"}) {
			t.Errorf("%s has the topics %v: %v", program, topics.Names(), err)
		}
		if program == millrace {
			wait.ForNoError(t, "the end of the removal", func() error {
				left := trash("*/*.deleted", "*-delete", note)
				return errorUnless(len(left) == 0, "%v remain", left)
			})
		}
		b.Stop()
	}
}
