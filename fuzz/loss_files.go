package fuzz

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/lossfile"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/internal/storage/staging"
	"github.com/millrace/millrace/internal/vfs"
)

// ManifestFile reads any lines as millrace-segments, behind which it puts the right checksum. The segments
// of a valid file must be in order, and a look-up must equal a linear search.
func ManifestFile(t T, lines []byte, offset int64) {
	defer budget(t, 4*len(lines), 1<<20)()
	content := manifest.AppendChecksumLine(slices.Clone(lines))
	m, ok := manifest.Parse(content)
	if !ok {
		return
	}
	if _, ok := manifest.Parse(content[:len(content)-1]); ok {
		t.Fatalf("%q is valid without its last byte", content)
	}
	end := int64(0)
	var above []manifest.Segment
	for _, s := range m.Segments {
		if s.Base < end || s.End <= s.Base {
			t.Fatalf("%q has the segment %+v behind offset %d", content, s, end)
		}
		if found, ok := m.Find(s.Base); !ok || found != s {
			t.Fatalf("%q has the segment %+v, but a look-up finds %+v", content, s, found)
		}
		end = s.End
		if s.End > offset {
			above = append(above, s)
		}
	}
	if m.Start < 0 || m.End() != end || !slices.Equal(m.From(offset), above) {
		t.Fatalf("%q lists the offsets %d to %d, and %+v from offset %d on", content, m.Start, m.End(), m.From(offset), offset)
	}
}

// LossFile reads any text as millrace-losses. Written and read again, it must have the same alarms
// and starts, and an invalid line before them must hide none. A log must report each of its alarms
// until all of the lost offsets are kept in another place.
func LossFile(t T, text []byte) {
	checkAlarms(t, text, reencodeLosses(t, text))
}

func reencodeLosses(t T, text []byte) lossfile.File {
	defer budget(t, 16*len(text), 1<<20)()
	first := lossfile.Parse(text)
	written := first.Encode()
	again := lossfile.Parse(append([]byte("lost: \"\n"), written...))
	sameAlarms := func(a, b []batchcheck.Range) bool {
		return len(a) == len(b) && len(a) <= lossfile.MaxAlarms && !slices.ContainsFunc(a, func(r batchcheck.Range) bool { return !slices.Contains(b, r) })
	}
	if !maps.EqualFunc(first.Alarms, again.Alarms, sameAlarms) || !maps.Equal(first.Starts, again.Starts) || !bytes.Equal(again.Encode(), written) {
		t.Fatalf("%q is read as %+v, written as %q, and read again as %+v", text, first, written, again)
	}
	return first
}

// checkAlarms tells a log that its records are kept up to each bound of its alarms, and cuts the
// power after each step.
func checkAlarms(t T, text []byte, f lossfile.File) {
	key := lossfile.Key{DirName: "t-0", ID: engineTopicID}
	alarms, start := f.Alarms[key], f.Starts[key]
	if len(alarms) == 0 && start == 0 {
		return
	}
	w := newEngineWorld(t, vfs.NewMem())
	w.open(engineConfig) // formats the directory
	createFile(t, w.fs, "/data/millrace-losses", text)
	w.fs = w.fs.CrashClone(rand.New(rand.NewPCG(1, 1)), 0)
	bounds := []int64{0, start - 1, start}
	for _, a := range alarms {
		bounds = append(bounds, a.From, a.To-1, a.To)
	}
	slices.Sort(bounds)
	l := w.open(engineConfig)
	for _, below := range slices.Compact(bounds[slices.Index(bounds, 0):]) {
		if err := engine.ForgetLossesBelow(l, below); err != nil {
			t.Fatalf("%v", err)
		}
		w.fs = w.fs.CrashClone(rand.New(rand.NewPCG(1, 1)), 0)
		l = w.open(engineConfig)
		got := engine.Losses(l)
		for _, a := range alarms {
			if slices.Contains(got, engine.Loss(a)) != (a.To < 0 || a.To > below) {
				t.Fatalf("%q: with the records below %d in another place, the log reports %v", text, below, got)
			}
		}
		if start > 0 && engine.IsLostStart(l, start) != (start > below) {
			t.Fatalf("%q: with the records below %d in another place, the lost start %d is wrong", text, below, start)
		}
	}
}

// createFile durably writes a file, and creates its directory.
func createFile(t T, disk *vfs.Mem, name string, content []byte) {
	if err := disk.MkdirAll(path.Dir(name), 0o755); err != nil {
		t.Fatalf("%v", err)
	}
	f, err := disk.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		_, err = f.WriteAt(content, 0)
		err = errors.Join(err, f.Close(), disk.SyncFS(name))
	}
	if err != nil {
		t.Fatalf("%v", err)
	}
}

// RepairCommit reads any text as millrace-repair. Finish must install the staged file, and may remove only
// the files of its directory that the text names.
func RepairCommit(t T, text []byte) {
	defer budget(t, 32*len(text), 1<<20)()
	const dir = "/data/t-0"
	disk := vfs.NewMem()
	for _, name := range []string{"0.log", "0.log.repaired.tmp", "0.index", "../outside"} {
		createFile(t, disk, path.Join(dir, name), []byte(name))
	}
	createFile(t, disk, path.Join(dir, staging.CommitName), text)
	if err := staging.Finish(disk, dir); err != nil {
		t.Fatalf("the commit %q fails: %v", text, err)
	}
	want := map[string]string{"0.log": "0.log.repaired.tmp", "0.index": "0.index", "../outside": "../outside", staging.CommitName: ""}
	if slices.Contains(strings.Fields(string(text)), "0.index") {
		want["0.index"] = ""
	}
	for name, content := range want {
		if got, _ := vfs.ReadFile(disk, path.Join(dir, name), 1<<10); string(got) != content { // a missing file counts as empty
			t.Fatalf("after the commit %q, %s has %q, want %q", text, name, got, content)
		}
	}
}
