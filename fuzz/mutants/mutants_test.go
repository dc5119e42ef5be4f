// Package mutants measures the fuzz targets. It plants each bug of its lists, one at a time,
// and reports whether fuzzing alone finds it: first with the corpus of the repository, then with a
// search. The compiler gets a changed copy of the file (-overlay), so the checkout stays as it is.
package mutants

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/fuzz/checkout"
)

var (
	plant  = flag.String("plant", "", "regular expression for the names of the bugs to plant")
	search = flag.Duration("search", time.Minute, "CPU time for which all targets together search for one bug")
)

// seedTime is enough for a search to run all its seeds.
const seedTime = 15 * time.Second

// targetsOf lists the targets for the files with one of some prefixes; the first row that fits
// counts. The targets before the bar share the time of the search. The others only run their
// corpus, after that search.
var targetsOf = [][2]string{
	{"wire/record/legacy", "LegacyRecords | BatchStreams LegacyDecode"},
	{"wire/record/upgrade", "LegacyRecords LegacyDecode |"},
	{"wire/record/recompress", "BatchRecords Recompress | BatchStreams"},
	{"wire/record/retain", "WriterRemovals | EngineCleaner"},
	{"wire/record/filler segment/loss", "WriterRemovals DamageTwin | WriterDurability"},
	{"wire/record/lz4", "BatchStreams BatchRecords | BatchCheck Iterator"},
	{"wire/record/", "BatchRecords BatchStreams LegacyRecords | Directory BatchCheck BatchDecode Iterator Recompress LegacyDecode"},
	{"engine/loss_alarms", "LossFile DamageTwin | WriterDurability DirectoryDamage"},
	{"engine/damage_missing", "DamageTwin WriterRemovals | WriterDurability DirectoryDamage"},
	{"engine/recover_lost_end engine/recover_older_copy engine/damage_returned", "WriterDurability DamageTwin JournalCommits | DirectoryDamage"},
	{"engine/damage engine/leader_epochs_check engine/loss_ engine/repair internal/storage/damagelist/ internal/storage/filler/ " +
		"engine/replay internal/storage/inspect/ segment/checked segment/time_check segment/walk internal/storage/batchcheck/",
		"DamageTwin | WriterDurability SegmentReads DirectoryDamage"},
	{"index/", "FileValues SegmentReads Directory | WriterDurability DirectoryDamage IndexLookup SegmentRecover"},
	{"segment/cleaned", "WriterRemovals | Directory EngineCleaner"},
	{"internal/storage/writepath segment/direct segment/flush segment/tail segment/truncate segment/work segment/zeros", "WriterDurability | Directory EngineLog"},
	{"segment/", "SegmentReads DirectoryDamage Directory SegmentBatches DamageTwin | WriterDurability SegmentRecover EngineLog EngineCleaner"},
	{"internal/storage/journal/format internal/storage/journal/read engine/journal_replay", "DirectoryDamage Directory JournalCommits WriterDurability | JournalGroups JournalReplay"},
	{"engine/clean engine/retain", "WriterRemovals | WriterDurability Directory EngineCleaner"},
	{"engine/append engine/close engine/dir engine/flush engine/move engine/reset engine/roll engine/truncate",
		"WriterDurability | WriterRemovals Directory EngineLog"},
	{"internal/storage/journal/ engine/journal", "JournalCommits WriterDurability | WriterRemovals Directory EngineLog"},
	{"engine/segments", "WriterUploads |"},
	{"engine/owner", "OwnerFile |"},
	{"internal/storage/lossfile/", "LossFile | EngineFiles"},
	{"internal/storage/staging/", "RepairCommit DamageTwin |"},
	{"internal/storage/manifest/", "ManifestFile DamageTwin | WriterDurability Directory"},
	{"engine/ internal/storage/logtable/", "DirectoryDamage Directory FileValues WriterDurability DamageTwin | WriterRemovals EngineFiles EngineLog EngineCleaner"},
	{"internal/storage/logstate/", "FileValues Directory WriterRemovals | WriterDurability WriterUploads DirectoryDamage EngineFiles EngineLog"},
	{"internal/storage/fields/", "FileValues | DirectoryDamage"},
	{"internal/storage/direct/", "WriterDurability | Directory"},
	{"internal/storage/remote/ internal/node/tier/", "WriterUploads | RemoteIndex RemotePart"},
	{"internal/storage/kraft/", "KraftRecord KraftLog |"},
	{"internal/storage/topicrecords/", "GroupRecord TxnRecord KraftRecord |"},
	{"meta/", "MetaRecord MetaSnapshot |"},
	{"quorum/", "Entries Messages |"},
	{"internal/peer/", "PeerFrame |"},
	{"group/", "GroupRecord GroupRequests |"},
	{"txn/", "TxnRecord |"},
	{"wire/", "WireRequest WireFrame WireUUID |"},
}

// targets returns the targets that search for a bug, and the further ones.
func (b bug) targets(t *testing.T, all []checkout.Target) (lists [2][]checkout.Target) {
	row := slices.IndexFunc(targetsOf, func(row [2]string) bool {
		return slices.ContainsFunc(strings.Fields(row[0]), func(prefix string) bool { return strings.HasPrefix(b.file, prefix) })
	})
	if row < 0 {
		t.Fatalf("%s: targetsOf has no row for %s", b.name, b.file)
	}
	for i, names := range strings.Split(targetsOf[row][1], "|") {
		for name := range strings.FieldsSeq(names) {
			at := slices.IndexFunc(all, func(target checkout.Target) bool { return target.Name == name })
			if at < 0 {
				t.Fatalf("there is no target %s", name)
			}
			lists[i] = append(lists[i], all[at])
		}
	}
	return lists
}

// overlay writes the changed file, and returns the path of the overlay that names it.
func (b bug) overlay(t *testing.T, root string) string {
	original, dir := filepath.Join(root, b.file), t.TempDir()
	text, err := os.ReadFile(original)
	must(t, err)
	if n := strings.Count(string(text), b.old); n != 1 {
		t.Errorf("%s: the old text occurs %d times in %s", b.name, n, b.file)
	}
	changed, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(changed, []byte(strings.Replace(string(text), b.old, b.new, 1)), 0o644))
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{original: changed}})
	must(t, err)
	must(t, os.WriteFile(overlay, replace, 0o644))
	return overlay
}

// find returns how a planted bug was found, or "". intact runs the targets without the bug.
func (b bug) find(t *testing.T, intact *checkout.Builder, all []checkout.Target) string {
	builder := &checkout.Builder{Root: intact.Root, Guided: true, CountsCPU: true, Overlay: b.overlay(t, intact.Root)}
	defer builder.Close()
	byCorpus := func(targets []checkout.Target) string {
		for _, target := range targets {
			found, err := builder.RunCorpus(t.Context(), target)
			must(t, err)
			if found == "" {
				continue
			}
			if found, err = intact.RunCorpus(t.Context(), target); found != "" || err != nil {
				t.Fatalf("%s also fails without the bug: %s %v", target.Name, found, err)
			}
			return "the corpus of " + target.Name
		}
		return ""
	}
	lists := b.targets(t, all)
	if how := byCorpus(lists[0]); how != "" {
		return how
	}
	for _, target := range lists[0] {
		r, err := builder.Search(t.Context(), target, *search/time.Duration(len(lists[0])), t.TempDir(), io.Discard)
		must(t, err)
		if r.Failed && r.File == "" { // a search has more generated seeds than the corpus
			if r, err = intact.Search(t.Context(), target, seedTime, t.TempDir(), io.Discard); err != nil || r.Failed || r.Tried == 0 {
				t.Fatalf("%s does not pass its seeds without the bug: %+v %v", target.Name, r, err)
			}
			return "a generated seed of " + target.Name
		}
		if r.File == "" {
			t.Logf("%s: nothing in %d inputs of %s", b.name, r.Tried, target.Name)
			continue
		}
		text, err := os.ReadFile(filepath.Join(intact.Root, r.File))
		must(t, err)
		must(t, os.Remove(filepath.Join(intact.Root, r.File))) // it would fail the searches for other bugs
		found, err := intact.Run(t.Context(), target, text)
		must(t, err)
		if found == "" {
			return fmt.Sprintf("%s after %d inputs", target.Name, r.Tried)
		}
		t.Errorf("%s has found a failure that is not the planted bug:\n%s\nThe input file is:\n%s", target.Name, found, text)
	}
	return byCorpus(lists[1])
}

func TestFuzzingFindsPlantedBugs(t *testing.T) {
	intact := &checkout.Builder{Root: checkout.Root(), Guided: true}
	defer intact.Close()
	all, err := checkout.Targets(intact.Root)
	must(t, err)
	selected, err := regexp.Compile(*plant)
	must(t, err)
	var planted, found, silent, ofWriter int
	for _, b := range slices.Concat(bugs, writerBugs, storageBugs, damageBugs, reviewBugs, sampleBugs, secondSampleBugs,
		thirdSampleBugs, fourthSampleBugs, fifthSampleBugs, sixthSampleBugs, stateFileBugs) {
		b.overlay(t, intact.Root)
		b.targets(t, all)
		if *plant == "" || !selected.MatchString(b.name) {
			continue
		}
		planted++
		if !b.crashes {
			silent++
		}
		isOfWriter := slices.Contains(writerBugs, b)
		if isOfWriter {
			ofWriter++
		}
		if how := b.find(t, intact, all); how == "" {
			fmt.Printf("MISSED  %s (%s)\n", b.name, b.file)
			if isOfWriter {
				t.Errorf("the seeds must find each bug of the writer: %s", b.name)
			}
		} else {
			found++
			fmt.Printf("found   %s (%s): by %s\n", b.name, b.file, how)
		}
	}
	if *plant != "" {
		fmt.Printf("fuzzing has found %d of %d bugs; %d of all do not crash\n", found, planted, silent)
		if planted == 0 || 10*(found-ofWriter) < 9*(planted-ofWriter) {
			t.Error("fuzzing must find nine of ten bugs")
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
