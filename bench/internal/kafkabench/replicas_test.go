//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
)

func TestARunWithoutIdleTimeKeepsItsFigure(t *testing.T) {
	for idle, want := range map[time.Duration]float64{0: 0.01, 3 * time.Second: 1.5} {
		if got := idleCores(&bench.Result{Machine: host.Machine{Elapsed: 2 * time.Second, Idle: idle}}); got != want {
			t.Errorf("%v of idle time in 2 s are %v cores, want %v", idle, got, want)
		}
	}
}

func TestThreeReplicasNeedACleanCommit(t *testing.T) {
	s := session{dir: t.TempDir(), commit: "abc1234-dirty", only: []string{summary.ReplicasTable}}
	if err := s.begin(); err == nil || !strings.Contains(err.Error(), "commit the changes first") {
		t.Errorf("got %v", err)
	}
}

func TestThreeReplicasAndTheOtherTablesAreReplacedSeparately(t *testing.T) {
	const repository = "../../.."
	root := t.TempDir()
	read := func(root string) *summary.Summary {
		all, err := summary.Read(root)
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	want := read(repository)
	s := session{dir: t.TempDir()}
	table := new(summary.Table)
	table.Add(summary.Table{Run: summary.Run{Commit: "def5678"}})
	if err := errors.Join(want.Write(repository, root), s.storeReplicas(root, table)); err != nil {
		t.Fatal(err)
	}
	want.Tables[summary.ReplicasTable] = &summary.Table{Run: summary.Run{Commit: "def5678"}}
	if !reflect.DeepEqual(read(root), want) {
		t.Error("the summary lacks the new table, or its other figures have changed")
	}

	// A whole run without any step removes all other tables.
	if err := errors.Join(os.WriteFile(filepath.Join(s.dir, "start.json"), []byte("{}"), 0o644), s.writeDocuments(root)); err != nil {
		t.Fatal(err)
	}
	if got := read(root).Tables; len(got) != 1 || !reflect.DeepEqual(got[summary.ReplicasTable], table) {
		t.Errorf("a whole run leaves the tables %v", got)
	}
}
