package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// volumes counts the syncs of two volumes. The files below the path other are on the second one.
type volumes struct {
	vfs.FS
	other string
	syncs [2]int
	stats int64
	err   error         // of the next sync
	delay time.Duration // of each Stat

	otherErr error // of each sync of the second volume
	reached  int   // how often Stat and ReadDir have reached the second volume
}

func (v *volumes) of(name string) int {
	resolved, _ := filepath.EvalSymlinks(name)
	if below, err := filepath.Rel(v.other, resolved); err == nil && filepath.IsLocal(below) {
		return 1
	}
	return 0
}

func (v *volumes) Stat(name string) (fs.FileInfo, error) {
	v.stats++
	time.Sleep(v.delay)
	info, err := v.FS.Stat(name)
	if err == nil && v.of(name) == 1 {
		info.Sys().(*syscall.Stat_t).Dev++
		v.reached++
	}
	return info, err
}

// With a delay, only the partition z-0 is cached.
func (v *volumes) IsCached(name string) bool { return v.delay == 0 || filepath.Base(name) == "z-0" }

func (v *volumes) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := v.FS.ReadDir(name)
	for _, e := range entries {
		if vfs.IsLink(e) {
			v.reached += v.of(filepath.Join(name, e.Name()))
		}
	}
	return entries, err
}

func (v *volumes) SyncFS(name string) error {
	v.syncs[v.of(name)]++
	if v.of(name) == 1 {
		return v.otherErr
	}
	err := v.err
	v.err = nil
	return err
}

// openBesideAnotherVolume opens the log directory root/data. root/other is the second volume.
func openBesideAnotherVolume(t *testing.T) (root string, disk *volumes, w *world) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	disk = &volumes{FS: vfs.OS, other: filepath.Join(root, "other")}
	must(t, os.Mkdir(disk.other, 0o755))
	return root, disk, newWorld(t, disk, filepath.Join(root, "data")).open()
}

// runLater runs a script in root, as soon as the coarse clock of the file system has moved.
func runLater(t *testing.T, root, script string) {
	t.Helper()
	now := func() int64 {
		probe := filepath.Join(root, "probe")
		must(t, os.WriteFile(probe, []byte{0}, 0o644))
		info, err := os.Stat(probe)
		must(t, err)
		return vfs.ChangeTime(info)
	}
	before := now()
	wait.For(t, "the next tick of the clock", func() bool { return now() > before })
	c := exec.Command("sh", "-ec", script)
	c.Dir = root
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func TestAStartSyncsTheVolumesWithChangedFiles(t *testing.T) {
	const segment = "00000000000000000000.log"
	const linkPartition = "mv data/t-0 other; ln -s ../other/t-0 data"
	const linkSegment = "mv data/t-0/" + segment + " other; ln -s ../../other/" + segment + " data/t-0"
	for name, c := range map[string]struct {
		earlier, script string
		want            [2]int
	}{
		"untouched":                {"", "", [2]int{0, 0}},
		"untouched, with a link":   {linkPartition, "", [2]int{0, 0}},
		"read by a backup":         {"", "cp -a data copy", [2]int{0, 0}},
		"cp -a":                    {"", "cp -a data copy; rm -r data; cp -a copy data", [2]int{1, 0}},
		"cp -r":                    {"", "cp -r data copy; rm -r data; cp -r copy data", [2]int{1, 0}},
		"a partition put back":     {"", "cp -a data/t-0 copy; rm -r data/t-0; cp -a copy data/t-0", [2]int{1, 0}},
		"a partition overwritten":  {"", "cp -a data/t-0 .; cp -a t-0 data", [2]int{1, 0}},
		"a file overwritten":       {"", "cp -a data/meta.properties .; cp -a meta.properties data", [2]int{1, 0}},
		"a foreign file changed":   {"touch data/pid data/millrace-1.properties", "touch data/pid data/millrace-1.properties", [2]int{0, 0}},
		"our own file changed":     {"touch data/millrace-quorum", "touch data/millrace-quorum", [2]int{1, 0}},
		"a linked partition":       {"", linkPartition, [2]int{1, 1}},
		"a linked segment":         {"", linkSegment, [2]int{1, 1}},
		"the target of a link":     {linkPartition, "cp -a other/t-0 .; cp -a t-0 other", [2]int{0, 1}},
		"a link without a target":  {linkPartition, "rm -r other/t-0", [2]int{0, 0}},
		"a link to a named pipe":   {"", "mkfifo other/pipe; ln -s ../other/pipe data", [2]int{1, 0}},
		"a link that no log uses":  {"", "ln -s ../other data/backups; ln -s ../../other data/t-0/notes", [2]int{1, 0}},
		"without its clean marker": {linkPartition, "rm data/" + cleanName, [2]int{1, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			root, disk, w := openBesideAnotherVolume(t)
			w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(1, 10, w.now), 0)
			w.close()
			runLater(t, root, c.earlier)
			runLater(t, root, "") // its links are old at the second start
			w.open().close()
			runLater(t, root, c.script)
			for start, want := range [][2]int{c.want, {}} {
				disk.syncs = [2]int{}
				w.open()
				if disk.syncs != want {
					t.Errorf("start %d has synced the volumes %v times, want %v", start, disk.syncs, want)
				}
				_ = w.d.Log("t", testID, 0, Config{}).Ready()
				w.pump()
				w.close()
				if !exists(w, cleanName) {
					break // a log is offline
				}
			}
		})
	}
}

// The other volume may be on a file server that does not respond.
func TestAStartDoesNotFollowTheOldLinkOfASegment(t *testing.T) {
	const segment = "00000000000000000000.log"
	for _, kills := range []bool{false, true} {
		root, disk, w := openBesideAnotherVolume(t)
		w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(1, 10, w.now), 0)
		w.close()
		runLater(t, root, "mv data/t-0/"+segment+" other; ln -s ../../other/"+segment+" data/t-0")
		runLater(t, root, "")
		w.mustAppend(w.recovered(Config{}), batch(1, 10, w.now), 0)
		if kills {
			w.kill()
		} else {
			w.close()
		}
		runLater(t, root, "touch data/t-0/notes; cp -al data snapshot") // the snapshot sets the change time of the link
		disk.syncs, disk.reached = [2]int{}, 0
		w.open()
		if disk.reached > 0 {
			t.Errorf("after a kill (%v) the start has reached the other volume %d times", kills, disk.reached)
		}
		must(t, w.d.SyncTail())
		if hasSynced := disk.syncs[1] > 0; hasSynced != kills {
			t.Errorf("after a kill (%v) SyncTail has synced the other volume %d times", kills, disk.syncs[1])
		}
		w.kill()
	}
}

func TestAStartWithoutATableFindsANewLink(t *testing.T) {
	const segment = "00000000000000000000.log"
	root, disk, w := openBesideAnotherVolume(t)
	w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(1, 10, w.now), 0)
	w.close()
	runLater(t, root, "rm data/"+tableName+"; mv data/t-0/"+segment+" other; ln -s ../../other/"+segment+" data/t-0")
	runLater(t, root, "")
	disk.syncs = [2]int{}
	w.open().kill()
	if disk.syncs != [2]int{1, 1} {
		t.Errorf("the start has synced the volumes %v times", disk.syncs)
	}
}

func TestAStartDoesNotReachAMountThatNoLogUses(t *testing.T) {
	root, disk, w := openBesideAnotherVolume(t)
	w.kill()
	runLater(t, root, "mkdir data/backups")
	disk.other = filepath.Join(root, "data", "backups")
	must(t, w.open().d.SyncTail())
	if disk.reached > 0 {
		t.Errorf("the start has reached the other volume %d times", disk.reached)
	}
	w.kill()
}

// The error of that volume matters only if it has unsynced records.
func TestAStartSurvivesTheFailedVolumeOfALinkedPartition(t *testing.T) {
	for _, how := range []string{"stopped", "killed while idle", "killed after a write"} {
		root, disk, w := openBesideAnotherVolume(t)
		w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(1, 10, w.now), 0)
		w.close()
		runLater(t, root, "mv data/t-0 other; ln -s ../other/t-0 data")
		switch how {
		case "killed while idle":
			w.open().kill()
		case "killed after a write":
			w.mustAppend(w.recovered(Config{}), batch(1, 10, w.now), 0)
			w.kill()
		}
		wantLost := how == "killed after a write"
		disk.syncs, disk.otherErr = [2]int{}, syscall.EROFS
		w.open()
		if disk.syncs[1] != 1 || w.d.TailLost() != wantLost {
			t.Errorf("%s: the start has synced the volumes %v times, and TailLost is %v", how, disk.syncs, w.d.TailLost())
		}
		disk.otherErr = nil // a sync reports an error only once
		must(t, w.d.SyncTail())
		w.kill()
		if w.open().d.TailLost() != wantLost {
			t.Errorf("%s: at the next start TailLost is %v", how, w.d.TailLost())
		}
		w.kill()
	}
}

func TestSyncTailFailsWithTheVolumeOfALinkedSegment(t *testing.T) {
	const segment = "00000000000000000000.log"
	root, disk, w := openBesideAnotherVolume(t)
	w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(1, 10, w.now), 0)
	w.close()
	runLater(t, root, "mv data/t-0/"+segment+" other; ln -s ../../other/"+segment+" data/t-0")
	runLater(t, root, "")
	w.mustAppend(w.recovered(Config{}), batch(1, 10, w.now), 0)
	w.kill()
	disk.otherErr = syscall.EIO
	if err := w.open().d.SyncTail(); !errors.Is(err, syscall.EIO) {
		t.Errorf("SyncTail returns %v", err)
	}
	w.kill()
}

// A stop deletes old files and allocates the reserve after it has written its marker.
func TestTheLastStepsOfAStopAreNoChange(t *testing.T) {
	root, disk, w := openBesideAnotherVolume(t)
	w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(1, 10, w.now), 0)
	w.d.deleteLater(trash{at: w.now, name: "t-0/old", unlink: func() error {
		runLater(t, root, "touch data/t-0/old; rm data/t-0/old")
		return nil
	}})
	w.d.o.Pause = func() {} // as in a broker, whose stop deletes the files itself
	w.d.BeginStop()
	w.close()
	w.open().close()
	if disk.syncs != [2]int{} {
		t.Errorf("the start has synced the volumes %v times", disk.syncs)
	}
}

func TestAStartSyncsADirectoryThatHasReturnedBeforeTheStop(t *testing.T) {
	root, disk, w := openBesideAnotherVolume(t)
	w.mustAppend(w.d.Log("t", testID, 0, aloneFsync), batch(1, 10, w.now), 0)
	w.close()
	runLater(t, root, "mv data/t-0 .")
	w.recovered(aloneFsync)
	runLater(t, root, "cp -a t-0 data")
	w.close()
	disk.syncs = [2]int{}
	if l := w.recovered(aloneFsync); disk.syncs[0] != 1 || len(Losses(l)) > 0 {
		t.Errorf("the start has synced the volume %d times, and reports the losses %v", disk.syncs[0], Losses(l))
	}
	w.close()
}

// A start may sync a large directory without a look at its files, but still finds new links.
func TestAStartFindsALinkAmongManyPartitions(t *testing.T) {
	root, disk, w := openBesideAnotherVolume(t)
	for i := range 2 * syncEach {
		must(t, os.Mkdir(w.d.path(fmt.Sprint("t-", i)), 0o755))
	}
	w.close()
	runLater(t, root, "touch other/0.log; ln -s ../../other/0.log data/t-99")
	w.open().kill()
	if disk.syncs != [2]int{1, 1} {
		t.Errorf("the start has synced the volumes %v times", disk.syncs)
	}
}

// Each inode takes 1 ms, as on a cloud volume after a reboot.
func TestAStartGivesUpASlowSearch(t *testing.T) {
	const partitions, segment = 3 * mostWaits, "00000000000000000000.log"
	const linkSegment = "mv data/z-0/" + segment + " other; ln -s ../../other/" + segment + " data/z-0"
	for name, c := range map[string]struct {
		script string
		kills  bool
		want   [2]int
	}{
		"untouched":                     {"", false, [2]int{1, 0}},
		"a linked partition":            {"mv data/z-0 other; ln -s ../other/z-0 data", false, [2]int{1, 1}},
		"a linked segment":              {linkSegment, false, [2]int{1, 1}},
		"a linked segment after a kill": {linkSegment, true, [2]int{1, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			root, disk, w := openBesideAnotherVolume(t)
			for i := range partitions {
				must(t, os.Mkdir(w.d.path(fmt.Sprint("t-", i)), 0o755))
			}
			w.mustAppend(w.d.Log("z", testID, 0, Config{}), batch(1, 10, w.now), 0)
			if c.kills {
				w.kill()
			} else {
				w.close()
			}
			runLater(t, root, c.script)
			disk.syncs, disk.stats = [2]int{}, 0
			disk.delay = time.Millisecond
			w.open()
			read := disk.stats
			disk.delay = 0
			must(t, w.d.SyncTail())
			if disk.syncs != c.want || read > partitions/2 {
				t.Errorf("the start has read %d inodes, and the volumes were synced %v times", read, disk.syncs)
			}
			w.kill()
		})
	}
}

func TestAStartSyncsTheVolumeInsteadOfCheckingManyFiles(t *testing.T) {
	root, disk, w := openBesideAnotherVolume(t)
	runLater(t, root, fmt.Sprintf("mkdir data/t-0; cd data/t-0; touch $(seq %d)", 2*fewFiles))
	w.close()
	entries, err := disk.ReadDir(w.path)
	must(t, err)
	disk.syncs, disk.stats = [2]int{}, 0
	s := volumeSync{fs: disk, stoppedAt: math.MaxInt64, mostFiles: fewFiles, synced: map[uint64]error{}}
	s.search(w.path, entries)
	if disk.syncs != [2]int{1, 0} || disk.stats > fewFiles {
		t.Errorf("the search has read %d inodes, and has synced the volumes %v times", disk.stats, disk.syncs)
	}
}

// The clock runs as it does beside busy processes, but all inodes are cached.
func TestABusyCPUDoesNotEndTheSearch(t *testing.T) {
	root, disk, w := openBesideAnotherVolume(t)
	runLater(t, root, "mkdir data/t-0; cd data/t-0; touch $(seq 300)")
	w.close()
	disk.syncs = [2]int{}
	o := w.options()
	o.Clock = func() int64 { return disk.stats * 1e6 }
	d, err := OpenDir(o)
	must(t, err)
	if disk.syncs != [2]int{} {
		t.Errorf("the start has synced the volumes %v times", disk.syncs)
	}
	must(t, d.Close(false))
}

func TestAStartMakesTheRecordsOfAKilledProcessDurable(t *testing.T) {
	w := memWorld(t).open()
	w.mustAppend(w.d.Log("t", testID, 0, aloneOS), batch(3, 10, w.now), 0)
	w.kill()
	if l := w.open().powerOff().recovered(aloneOS); l.LogEnd() != 3 {
		t.Errorf("the log ends at %d", l.LogEnd())
	}
}

func TestAStartWorksInASandboxWithoutSyncFS(t *testing.T) {
	for _, refusal := range []error{syscall.ENOSYS, syscall.EOPNOTSUPP, syscall.EPERM, syscall.EACCES, syscall.EINVAL} {
		_, disk, w := openBesideAnotherVolume(t)
		w.kill()
		disk.err = refusal
		if w.open().d.TailLost() || disk.err != nil {
			t.Errorf("%v: TailLost is %v, after %d syncs", refusal, w.d.TailLost(), disk.syncs[0])
		}
		w.kill()
	}
}

func TestAStartWarnsOfChangedFilesThatASandboxLeavesUnsynced(t *testing.T) {
	root, disk, w := openBesideAnotherVolume(t)
	w.close()
	runLater(t, root, "touch data/"+recoveryPointsName)
	var logged strings.Builder
	w.log = slog.New(slog.NewTextHandler(&logged, nil))
	disk.err = &vfs.SyncError{Err: syscall.EPERM}
	w.open().kill()
	if !strings.Contains(logged.String(), "the system refuses syncfs") {
		t.Errorf("the start logs %q", logged.String())
	}
}

func TestAStartRefusesACopyThatHasNotReachedTheDisk(t *testing.T) {
	for _, kills := range []bool{false, true} {
		root, disk, w := openBesideAnotherVolume(t)
		if kills {
			w.kill()
		} else {
			w.close()
		}
		runLater(t, root, "cp -a data copy; rm -r data; mv copy data")
		disk.err = syscall.ENOSPC
		if _, err := OpenDir(w.options()); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("after a kill (%v) the start returns %v", kills, err)
		}
	}
}

// The sync of a volume reports an earlier write error once, whichever process has met it.
func TestAFailedSyncOfAStartCountsAsALostTail(t *testing.T) {
	w := memWorld(t).open()
	w.kill()
	failures := 0
	w.mem().SetHook(func(op, _ string) error {
		if op == "syncfs" && failures > 0 {
			failures--
			return syscall.EIO
		}
		return nil
	})
	failures = 1
	if !w.open().d.TailLost() {
		t.Error("a start trusts the page cache after a write error")
	}
	w.close()
	w.open().kill()
	failures = 2
	if _, err := OpenDir(w.options()); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the start returns %v", err)
	}
	table, err := readFile(w.fs, join(w.path, tableName))
	must(t, err)
	if h, _, _, _ := logtable.Parse(table); !h.Lost {
		t.Error("the table does not know of the failed sync")
	}
	failures = 1
	if !w.open().d.TailLost() {
		t.Error("the next start trusts the page cache")
	}
}
