package e2e

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// A power cut may keep the second of two writes in flight without the first. Each release restores the
// acknowledged records from such a journal, and this build raises no alarm. It also opens the journal
// that release 0.9.0 leaves in a crash.
func TestAJournalWithAHole(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ writer, reader string }{{"", ""}, {"", "0.8.0"}, {"", "0.9.0"}, {"0.9.0", ""}, {"0.10.0", ""}} {
		t.Run(c.writer+" to "+c.reader, func(t *testing.T) {
			t.Parallel()
			program := func(release string) string {
				if release == "" {
					return millrace
				}
				return releaseBinary(t, release)
			}
			writer, reader := program(c.writer), program(c.reader)
			dir := t.TempDir()
			b := newBroker(t, "--port", "0", "--data-dir", dir)
			b.Command[0] = writer
			b.StartAndAwait()
			create(t, b, "t", mediumPartitions, nil)
			sent := 0
			wait.For(t, "a write to the journal", func() bool {
				sent = produceMedium(t, b, sent, 1)
				return b.Scrape("/metrics")["millrace_journal_flushes_total"] > 0
			})
			sent = produceMedium(t, b, sent, 3)
			b.Kill()
			if c.writer == "" {
				addWriteBehindHole(t, dir)
			}
			b.Command[0] = reader
			b.StartAndAwait()
			consumeMedium(t, b, mediumPartitions, sent)
			if c.reader == "" {
				commands(t, "-b", b.Kafka).Until(0, "cluster health")
			}
			b.Stop()
		})
	}
}

// addWriteBehindHole copies the last write of the journal to where the write after next would be.
func addWriteBehindHole(t *testing.T, dir string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, journal.Prefix+"*"))
	if err != nil {
		t.Fatal(err)
	}
	var name string
	var last []byte
	var end int
	var newest uint64
	for _, file := range names {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for at := 0; at < len(b); at += vfs.Block {
			if w := b[at:]; string(w[:4]) == "MRjg" && binary.BigEndian.Uint64(w[16:]) > newest {
				newest = binary.BigEndian.Uint64(w[16:])
				last = w[:binary.BigEndian.Uint32(w[8:])]
				name, end = file, at+(len(last)+vfs.Block-1)/vfs.Block*vfs.Block
			}
		}
	}
	binary.BigEndian.PutUint64(last[16:], newest+2)
	binary.BigEndian.PutUint16(last[48+6:], 1) // one predecessor is unfinished
	binary.BigEndian.PutUint32(last[4:], record.CRC32C(last[8:]))
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(last, int64(end+vfs.Block)); err != nil {
		t.Fatal(err)
	}
}
