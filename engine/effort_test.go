package engine

import (
	"cmp"
	"flag"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// A flag that is given wins over the level of effort.
var (
	crashSeed  = flag.Uint64("crash.seed", 0, "first seed of the crash tests; default: from MILLRACE_TEST_SEED")
	crashSeeds = flag.Int("crash.seeds", 0, "number of seeds of the crash tests; it also selects their full size")
	crashEvery = flag.Int("crash.every", 0, "one in so many operations of a compaction gets a crash")
	crashTail  = flag.Int64("crash.tail", 0, "length of the tail that is cut at every byte")
	crashBits  = flag.Int("crash.bits", 0, "one in so many bits is flipped")
	crashOne   = flag.String("crash.one", "", "seed,operation,percent kept,same boot: this crash only, with everything printed")
)

// The crash tests allocate gigabytes and keep almost nothing, so the collector would run thousands
// of times. It counts the ballast as live memory, and runs once for that many bytes.
func TestMain(m *testing.M) {
	ballast := make([]byte, 16<<20)
	code := m.Run()
	runtime.KeepAlive(ballast)
	os.Exit(code)
}

// sized returns the size of a test with -short, at the quick level, or at the full level.
func sized[T any](short, quick, full T) T {
	if testing.Short() {
		return short
	}
	return effort.Pick(quick, full)
}

// crashSized is sized for the tests that -crash.seeds controls.
func crashSized[T any](short, quick, full T) T {
	if *crashSeeds > 0 && !testing.Short() {
		return full
	}
	return sized(short, quick, full)
}

// skipIfShort skips a costly test in which the race detector can find nothing.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("the test uses each log from one goroutine")
	}
}

// forCrashSeeds calls check for the seeds of a crash test. quick is their number at the quick
// level.
func forCrashSeeds(t *testing.T, quick int, check func(seed uint64) error) {
	t.Helper()
	forSeeds(t, cmp.Or(*crashSeeds, sized(1, quick, 4)), check)
}

// forSeeds calls check for n seeds. They begin at 0 unless -crash.seed or MILLRACE_TEST_SEED is
// set.
func forSeeds(t *testing.T, n int, check func(seed uint64) error) {
	t.Helper()
	first := firstSeed(t, n)
	forCases(t, n, func(i int) error { return check(first + uint64(i)) })
}

// firstSeed returns the first of n seeds that no other value of MILLRACE_TEST_SEED shares.
func firstSeed(t *testing.T, n int) uint64 {
	t.Helper()
	first := (effort.Seed(t) - 1) % (1 << 40) * uint64(n)
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "crash.seed" {
			first = *crashSeed
		}
	})
	return first
}

// forCases calls check for 0 to n-1 on all processors. It fails the test with the error of the
// lowest case that has failed, so the result does not depend on the scheduler.
func forCases(t *testing.T, n int, check func(i int) error) {
	t.Helper()
	var next atomic.Int64
	var workers sync.WaitGroup
	errs := make([]error, n)
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			defer next.Store(int64(n)) // after a failure no worker begins another case
			for i := int(next.Add(1) - 1); i < n; i = int(next.Add(1) - 1) {
				if errs[i] = check(i); errs[i] != nil {
					return
				}
			}
		})
	}
	workers.Wait()
	if err := cmp.Or(errs...); err != nil {
		t.Fatal(err)
	}
	if t.Failed() {
		t.FailNow() // a helper has ended its worker with t.Fatal
	}
}
