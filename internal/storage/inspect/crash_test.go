package inspect

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// runningLog is a log directory with the log t, whose process has not stopped.
type runningLog struct {
	synth
	t     *testing.T
	disk  *vfs.Mem
	dir   *engine.Dir
	log   *engine.Log
	epoch int32
}

func newRunningLog(t *testing.T, seed uint64, segmentBytes int32) *runningLog {
	x := &runningLog{t: t, disk: vfs.NewMem()}
	x.r = rand.New(rand.NewPCG(seed, 0))
	var err error
	x.dir, err = engine.OpenDir(engine.DirOptions{FS: x.disk, Path: "/logs", Go: x.later, BootID: "before", Rand: x.r.Uint64, JournalBytes: 256 << 10})
	x.must(err)
	x.log = x.dir.Log("t", wire.UUID{1}, 0, engine.Config{Durable: true, Alone: true, SegmentBytes: segmentBytes, SegmentIndexBytes: 1200, IndexInterval: 500})
	return x
}

func (x *runningLog) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *runningLog) append(count int) {
	for range count {
		x.w.Reset(record.BuildOptions{})
		x.w.Add(synthBegins+x.log.LogEnd(), nil, []byte(strings.Repeat("v", 100+x.r.IntN(1500))))
		_, b, err := x.w.Build(nil)
		x.must(err)
		for err = engine.ErrWait; errors.Is(err, engine.ErrWait); x.work() {
			_, err = x.log.Append(b, x.epoch, synthBegins)
		}
		x.must(err)
	}
}

func (x *runningLog) commit() {
	_, err := x.log.Commit()
	x.must(errors.Join(err, x.dir.Tick(synthBegins)))
	x.work()
}

// findings returns the damages of the log t after a crash, and the remains of that crash.
func (x *runningLog) findings(disk *vfs.Mem, boot string) (damages, remains []Damage) {
	x.t.Helper()
	files, err := engine.WithJournal(disk, "/logs")
	x.must(err)
	list, err := engine.Look(files, "/logs", boot)
	x.must(err)
	for i := range list {
		c, err := Verify(x.t.Context(), files, &list[i], nobody)
		x.must(err)
		remains = c.TakeCrashRemains()
		damages = c.Damages
	}
	return damages, remains
}

func TestAPowerCutLeavesNoDamage(t *testing.T) {
	seen := map[Class]bool{}
	for seed := range uint64(effort.Pick(20, 300)) {
		x := newRunningLog(t, effort.Seed(t)+seed, 8000)
		for range 12 {
			x.append(1 + x.r.IntN(8))
			switch x.r.IntN(6) {
			case 0, 1:
				x.commit()
			case 2:
				x.epoch++
				x.must(x.dir.Tick(synthBegins))
			}
			for _, keep := range []int{0, 30, 70, 95} {
				damages, remains := x.findings(x.disk.CrashClone(x.r, keep), "after")
				if len(damages) > 0 {
					t.Fatalf("seed %d, %d %% kept: %+v", seed, keep, damages)
				}
				for _, d := range remains {
					seen[d.Class] = true
				}
			}
		}
	}
	for _, class := range []Class{TornTail, Checksum, BadMetadata} {
		if !seen[class] {
			t.Errorf("no power cut has left %s, only %v", class, seen)
		}
	}
}

// A start does not rebuild the index of a log that was not used since it was closed.
func TestACrashDoesNotExplainTheIndexOfAClosedLog(t *testing.T) {
	const index = "/logs/t-0/00000000000000000000.index"
	x := newRunningLog(t, 1, 1<<20)
	x.append(10)
	x.must(x.dir.Close(true))
	_, err := engine.OpenDir(engine.DirOptions{FS: x.disk, Path: "/logs", Go: x.later, BootID: "before", Rand: x.r.Uint64})
	x.must(err)
	disk := x.disk.CrashClone(x.r, 100)
	b, err := readSmall(disk, index)
	x.must(err)
	b[6] ^= 0x21
	x.must(write(disk, index, b))
	if damages, remains := x.findings(disk, "after"); len(damages) != 1 || damages[0].Class != BadIndex {
		t.Errorf("damages %+v, remains of the crash %+v", damages, remains)
	}
}

// Kafka's directories and partial copies do not tell which records were acknowledged.
func TestATornBatchIsDamageWithoutATableOfLogs(t *testing.T) {
	const first = "/logs/t-0/00000000000000000000.log"
	x := newRunningLog(t, 1, 1<<20)
	x.append(10)
	x.must(x.dir.Close(true))
	partial := vfs.NewMem()
	x.must(partial.MkdirAll("/logs/t-0", 0o755))
	for path, cut := range map[string]int{"/logs/meta.properties": 0, first: 50} {
		b, err := readSmall(x.disk, path)
		x.must(err)
		x.must(write(partial, path, b[:len(b)-cut]))
	}
	damages, remains := x.findings(partial, "after")
	if !slices.ContainsFunc(damages, func(d Damage) bool { return d.Class == TornTail }) || len(remains) > 0 {
		t.Errorf("damages %+v, remains of the crash %+v", damages, remains)
	}
}

func TestDamageAfterACrashIsStillDamage(t *testing.T) {
	const first = "/logs/t-0/00000000000000000000.log"
	change := func(x *runningLog, disk *vfs.Mem, path string, how func(b []byte)) {
		b, err := readSmall(disk, path)
		x.must(err)
		how(b)
		x.must(write(disk, path, b))
	}
	for name, c := range map[string]struct {
		isSynced bool
		path     string
		how      func(b []byte)
		want     Class
	}{
		"a lost sector of synced records": {true, first, func(b []byte) { clear(b[512:1024]) }, Checksum},
		"a wrong bit in unsynced records": {false, first, func(b []byte) { b[100] ^= 1 }, BitFlip},
		"wrong bytes in unsynced records": {false, first, func(b []byte) { copy(b[100:], "wrong") }, Checksum},
		"an invalid topic id":             {false, "/logs/t-0/partition.metadata", func(b []byte) { copy(b, "wrong") }, BadMetadata},
	} {
		x := newRunningLog(t, 1, 1<<20)
		x.append(10)
		if c.isSynced {
			_, err := x.log.Flush()
			x.must(err)
		}
		disk := x.disk.CrashClone(x.r, 100)
		change(x, disk, c.path, c.how)
		if damages, _ := x.findings(disk, "after"); !slices.ContainsFunc(damages, func(d Damage) bool { return d.Class == c.want }) {
			t.Errorf("%s: %+v, want %s", name, damages, c.want)
		}
	}

	// The later entries of a log prove that it had the records of a lost journal file.
	x := newRunningLog(t, 1, 1<<20)
	for x.dir.JournalStats().Bytes < 300<<10 {
		x.append(5)
		_, err := x.log.Commit()
		x.must(err)
		if x.dir.JournalStats().Size == 0 {
			x.commit()
		} else if x.dir.JournalStats().Size < 512<<10 {
			x.work()
		}
	}
	disk := x.disk.CrashClone(x.r, 0)
	change(x, disk, "/logs/"+journal.Name(1), func(b []byte) { clear(b) })
	if damages, _ := x.findings(disk, "after"); len(damages) != 1 || !damages[0].Lost() {
		t.Errorf("without the oldest journal file: %+v", damages)
	}
}
