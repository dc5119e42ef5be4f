package migrate

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/kraft"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

func optionsFor(from, to string) Options {
	quiet := func(string, int64) (func(int64), func()) { return func(int64) {}, func() {} }
	return Options{From: []string{from}, To: to, Log: slog.New(slog.DiscardHandler), Progress: quiet}
}

// exported returns a directory for Kafka, on which none has started. Topic full has ten batches of
// one record, and topic empty has none.
func exported(t *testing.T) string {
	t.Helper()
	ours, theirs := filepath.Join(t.TempDir(), "ours"), filepath.Join(t.TempDir(), "theirs")
	s, err := openStore(vfs.OS, ours, 1, "a-cluster", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	full := &meta.Topic{Name: "full", ID: wire.UUID{1}, Partitions: make([]meta.Partition, 1), Config: map[string]string{"retention.ms": "-1"}}
	empty := &meta.Topic{Name: "empty", ID: wire.UUID{2}, Partitions: make([]meta.Partition, 2)}
	records := append(meta.Bootstrap("a-cluster"), append(topicRecords(full, 1, s.dir.ID()), topicRecords(empty, 1, s.dir.ID())...)...)
	if err := s.decide(records); err != nil {
		t.Fatal(err)
	}
	l := s.dir.Log("full", full.ID, 0, engine.Config{RetentionMs: -1})
	for i := range 10 {
		var b record.Builder
		b.Reset(record.BuildOptions{})
		b.Add(int64(1000+i), nil, fmt.Append(nil, i))
		_, batch, err := b.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		batch.Stamp(int64(i), 0)
		if err := WhenReady(l, func() error { return l.AppendFollower(batch, 1000) }); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	p, err := PlanExport(t.Context(), optionsFor(ours, theirs))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	return theirs
}

// imported imports a directory, and returns the plan and the end of topic full in the copy.
func imported(t *testing.T, from string) (p *Plan, end int64, err error) {
	t.Helper()
	to := filepath.Join(t.TempDir(), "imported")
	if p, err = PlanImport(t.Context(), optionsFor(from, to)); err != nil {
		return nil, 0, err
	}
	defer p.Close()
	if err := p.Apply(t.Context()); err != nil {
		return p, 0, err
	}
	s, err := openStore(vfs.OS, to, 1, "a-cluster", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.abandon()
	if !s.dir.Clean() || s.dir.TailLost() {
		t.Errorf("the copy has no clean stop, or lost records that are not reported")
	}
	im := s.quorum.Image()
	if im.TopicCount() != 2 || len(im.TopicByName("empty").Partitions) != 2 || im.TopicByName("full").Config["retention.ms"] != "-1" {
		t.Errorf("the copy has %d topics: %+v", im.TopicCount(), im.TopicByName("full"))
	}
	if !im.NeedsBucketFolder() {
		t.Error("the copy would share its folder in a bucket with other imports of its source")
	}
	l := s.dir.Log("full", im.TopicByName("full").ID, 0, engine.Config{RetentionMs: -1})
	if err := WhenReady(l, l.Ready); err != nil {
		t.Fatal(err)
	}
	return p, l.LogEnd(), nil
}

// Kafka creates its metadata log at its first start. Until then the topics are only in the file for
// that start.
func TestExportedDirectoryIsImportedBeforeKafkaStarts(t *testing.T) {
	if _, end, err := imported(t, exported(t)); err != nil || end != 10 {
		t.Errorf("the copy ends at offset %d: %v", end, err)
	}
}

// After a crash of Kafka the copy has the records that Kafka's own recovery would keep.
func TestImportAfterACrashRecoversTheCopy(t *testing.T) {
	const log = "full-0/00000000000000000000.log"
	for name, c := range map[string]struct {
		change  func(whole []byte) []byte
		flushed int64 // recovery point
		end     int64 // -1: the import fails
	}{
		"complete":     {func(b []byte) []byte { return b }, 0, 10},
		"a torn batch": {func(b []byte) []byte { return b[:len(b)-3] }, 0, 9},
		"bytes after the last batch": {func(b []byte) []byte {
			return append(b, "no batch, but longer than the header of one, as a crash leaves it"...)
		}, 10, 10},
		"zeros after the last batch": {func(b []byte) []byte { return append(b, make([]byte, 5000)...) }, 10, 10},
		"below the recovery point":   {func(b []byte) []byte { return b[:len(b)-3] }, 10, -1},
	} {
		t.Run(name, func(t *testing.T) {
			dir := exported(t)
			whole, err := os.ReadFile(filepath.Join(dir, log))
			if err != nil {
				t.Fatal(err)
			}
			changed := c.change(slices.Clone(whole))
			for name, content := range map[string]string{log: string(changed), recoveryPoints: fmt.Sprintf("0\n1\nfull 0 %d\n", c.flushed)} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Remove(filepath.Join(dir, kraft.CleanName)); err != nil {
				t.Fatal(err)
			}
			p, end, err := imported(t, dir)
			var problem *Error
			if c.end < 0 {
				if !errors.As(err, &problem) || problem.Code != "damaged" || !strings.Contains(problem.Hint, filepath.Join(dir, "full-0")) {
					t.Fatalf("synced records are lost: %v", err)
				}
				return
			}
			if err != nil || end != c.end {
				t.Fatalf("the copy ends at offset %d, want %d: %v", end, c.end, err)
			}
			if !strings.Contains(strings.Join(p.Notes, "\n"), "Kafka has not stopped cleanly") {
				t.Errorf("the notes do not name the cause: %q", p.Notes)
			}
			if after, err := os.ReadFile(filepath.Join(dir, log)); err != nil || string(after) != string(changed) {
				t.Errorf("the import has changed Kafka's file: %v", err)
			}
		})
	}
}

// Damage after a clean stop is never cut away.
func TestImportRefusesDamageAfterACleanStop(t *testing.T) {
	dir := exported(t)
	if err := os.Truncate(filepath.Join(dir, "full-0/00000000000000000000.log"), 100); err != nil {
		t.Fatal(err)
	}
	var problem *Error
	if _, _, err := imported(t, dir); !errors.As(err, &problem) || problem.Code != "damaged" {
		t.Errorf("a shortened log: %v", err)
	}
}
