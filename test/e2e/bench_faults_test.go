package e2e

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/wire"
)

// A proxy changes a single Produce request. The run must detect the change and fail.
func TestBenchFindsWhatAProxyDoes(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("twelve runs of a second and more")
	}
	for _, c := range []struct {
		name  string
		fault fault
		found func(v bench.Verdict) bool
	}{
		{"nothing", nil, nil},
		{"a batch acknowledged and never written", func(*wire.ProduceRequest) fate { return swallowed },
			func(v bench.Verdict) bool { return v.Lost > 0 && v.Duplicated+v.Reordered+v.Corrupted == 0 }},
		{"a batch written twice", func(*wire.ProduceRequest) fate { return repeated },
			func(v bench.Verdict) bool { return v.Duplicated > 0 && v.Lost+v.Corrupted == 0 }},
		{"two records exchanged", exchange,
			func(v bench.Verdict) bool { return v.Reordered > 0 && v.Lost+v.Duplicated+v.Corrupted == 0 }},
		{"two keys exchanged", mislabel,
			func(v bench.Verdict) bool { return v.Corrupted == 2 && v.Lost+v.Duplicated+v.Reordered == 0 }},
		{"one byte of a body changed", damage,
			func(v bench.Verdict) bool { return v.Corrupted == 1 && v.Lost+v.Duplicated+v.Reordered == 0 }},
	} {
		for _, mode := range []string{"raw", "kgo"} {
			t.Run(mode+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				m := newMeddler(t, c.fault, effort.Pick[int64](5, 50))
				result, code, said := generate(t, exec.Command(millrace, "bench", "run", "-b", m.address, "--mode", mode,
					"--rate", "2k/s", "--arrivals", "bursty:10", "--warmup", "0s", "--duration", effort.Pick("1s", "2s"), "--size", "200", "--keys", "uniform:100",
					"--batch-records", "10", "--linger", "1ms", "-c", "millrace.durability="+effort.Pick("os", "fsync"), "-o", "json"), begin)
				t.Log(result.Verdict)
				if c.fault == nil {
					if !result.Verdict.Intact() || (code != 0 && code != exitUnsound) {
						t.Errorf("through a proxy that does nothing: exit code %d, %v\n%s", code, result.Verdict, said)
					}
					return
				}
				if !m.meddled() {
					t.Fatalf("the fault found no request among %d", m.produced.Load())
				}
				if code != exitUnverified || result.Sound() || !c.found(result.Verdict) {
					t.Errorf("exit code %d, the verdict is %v %v\n%s", code, result.Verdict, result.Verdict.Examples, said)
				}
			})
		}
	}
}

// Prepared batches are verified against a real broker, also if it changes them, and a proxy's faults are found.
func TestBenchWithPreparedBatches(t *testing.T) {
	t.Parallel()
	lines := testfile.Temp(t, "lines", "one\ntwo\nthree\n")
	for _, c := range []struct {
		flags            string
		fate             fate
		lost, duplicated int64
	}{
		{flags: "-z zstd --idempotent --keys zipf:1000:0.9 --groups 2 --backlog 100kB"},
		{flags: "-z snappy --idempotent --payload-file " + lines + " -c message.timestamp.type=LogAppendTime"},
		{flags: "-z gzip --idempotent -c compression.type=lz4"},
		{flags: "-z lz4 -c compression.type=uncompressed -c message.timestamp.type=LogAppendTime"},
		{flags: "-z zstd", fate: swallowed, lost: 10},
		{flags: "-z zstd -c compression.type=gzip", fate: repeated, duplicated: 10},
	} {
		t.Run(strings.ReplaceAll(c.flags, lines, "lines"), func(t *testing.T) {
			t.Parallel()
			m := newMeddler(t, func(*wire.ProduceRequest) fate { return c.fate }, 5)
			args := strings.Fields("bench run -P 2 -p 3 --rate 2k/s --warmup 0s --duration 1s --batch-records 10 -o json -b " + m.address + " " + c.flags)
			r, _, said := generate(t, exec.Command(millrace, args...), begin)
			v := r.Verdict
			if v.Lost != c.lost || v.Duplicated != c.duplicated || v.Intact() != (c.fate == unfit) || r.Load.PreparedBatches < 100 {
				t.Errorf("%d prepared batches, and the verdict is %v %v\n%s", r.Load.PreparedBatches, v, v.Examples, said)
			}
			var timed int64
			for _, name := range []string{bench.LatencyEndToEnd, bench.LatencyCatchUp} {
				if d := r.Latency[name]; d != nil {
					timed += d.Count
				}
			}
			if want := r.Load.Due*int64(r.Spec.Groups) - c.lost; timed != want {
				t.Errorf("%d records have a latency, want %d", timed, want)
			}
		})
	}
}

func TestBenchNamesTheFlagThatPreventsPreparedBatches(t *testing.T) {
	t.Parallel()
	args := strings.Fields("bench run -z lz4 --keys uniform:1000000 --rate 100/s --warmup 0s --duration 200ms -o json -b " + startForBench(t).Kafka)
	r, _, said := generate(t, exec.Command(millrace, args...), begin)
	const note = "--keys has more than 16,384 keys"
	if !strings.Contains(said, note) || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], note) || r.Load.PreparedBatches > 0 || !r.Verdict.Intact() {
		t.Errorf("%d prepared batches, %v, the notes %q\n%s", r.Load.PreparedBatches, r.Verdict, r.Notes, said)
	}
}

// exchange swaps the first and the last record of a batch.
func exchange(req *wire.ProduceRequest) fate {
	b, ok := batchOf(req, 2)
	if !ok {
		return unfit
	}
	records := recordsOf(b)
	first, last := records[0], records[len(records)-1]
	if !trade(first.Key, last.Key) || !trade(first.Value, last.Value) {
		return unfit
	}
	sum(b)
	return passed
}

// mislabel swaps the keys of two records.
func mislabel(req *wire.ProduceRequest) fate {
	b, ok := batchOf(req, 2)
	if !ok {
		return unfit
	}
	records := recordsOf(b)
	for _, other := range records[1:] {
		if !bytes.Equal(records[0].Key, other.Key) && trade(records[0].Key, other.Key) {
			sum(b)
			return passed
		}
	}
	return unfit
}

func trade(a, b []byte) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		a[i], b[i] = b[i], a[i]
	}
	return true
}

// damage changes a byte after the data for verification.
func damage(req *wire.ProduceRequest) fate {
	b, ok := batchOf(req, 1)
	if !ok {
		return unfit
	}
	value := recordsOf(b)[0].Value
	value[len(value)-1] ^= 0x20
	sum(b)
	return passed
}
