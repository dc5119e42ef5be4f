package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/binary"
)

// Each start runs the initialisation of all packages, also of those that only a command uses. Its
// time goes into page faults, so the test counts the bytes that it allocates.
func TestPackagesAllocateLittleBeforeMain(t *testing.T) {
	// The libraries of Protobuf take 250 KB of the total, and the messages of OpenTelemetry 29 KB.
	// Protobuf's use of reflection makes the runtime build its list of types, which takes 157 KB.
	const ourLimit, totalLimit = 48 << 10, 800 << 10
	// On a busy machine Protobuf sometimes allocates 10 KB more, so the smallest of five runs counts.
	ours, total, out := allocatedBeforeMain(t)
	for range 4 {
		if o, all, trace := allocatedBeforeMain(t); all < total {
			ours, total = o, all
			out = trace
		}
	}
	if ours == 0 || ours > ourLimit || total > totalLimit {
		t.Errorf("our packages allocate %d bytes (limit %d), and all packages %d (limit %d): "+
			"make tables and patterns with sync.OnceValue, and look at new libraries\n%s", ours, ourLimit, total, totalLimit, out)
	}
}

func allocatedBeforeMain(t *testing.T) (ours, total int, out []byte) {
	cmd := exec.Command(binary.Path(t), "version")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, line := range regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllStringSubmatch(string(out), -1) {
		n, _ := strconv.Atoi(line[2]) // the pattern allows only digits
		total += n
		if line[1] == "main" || strings.HasPrefix(line[1], "github.com/millrace/") {
			ours += n
		}
	}
	return ours, total, out
}

// figureStartInTurns compares the times until the broker is ready and until it has acknowledged a
// record with those of release 0.4.0. The two binaries take turns, so that both meet the same state
// of the machine.
//
// The way in which a binary came into the page cache changes its start by up to a fifth, because a
// large write leaves larger pages than a read. So both binaries get the same history.
func figureStartInTurns(t *testing.T) {
	programs := [2]string{copyProgram(t, releaseBinary(t, "0.4.0")), copyProgram(t, binary.Path(t))}
	t.Run("just installed", func(t *testing.T) { startInTurns(t, programs) })
	for _, program := range programs {
		dropFromPageCache(t, program)
	}
	t.Run("read back from disk", func(t *testing.T) { startInTurns(t, programs) })
}

func copyProgram(t *testing.T, from string) string {
	to := filepath.Join(t.TempDir(), "millrace")
	content, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, content, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	unix.Sync() // its writeback would slow down the syncs of the first starts
	return to
}

func dropFromPageCache(t *testing.T, path string) {
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		t.Fatal(err)
	}
}

func startInTurns(t *testing.T, programs [2]string) {
	var ready, acknowledged [2][2][]float64 // The indexes are the start in a directory and the program.
	for round := range 301 {
		for turn := range programs {
			i, dir := (round+turn)%2, t.TempDir()
			for start := range ready {
				toReady, toRecord := millisOfStart(t, programs[i], dir)
				ready[start][i] = append(ready[start][i], toReady)
				acknowledged[start][i] = append(acknowledged[start][i], toRecord)
			}
		}
	}
	for start, directory := range []string{"new", "existing"} {
		reportInTurns(t, directory+" directory, ready", ready[start])
		reportInTurns(t, directory+" directory, first record", acknowledged[start])
	}
}

// reportInTurns also prints p90, because the median hides starts that wait for a processor.
func reportInTurns(t *testing.T, figure string, times [2][]float64) {
	percentile := func(values []float64, p int) float64 { return slices.Sorted(slices.Values(values))[len(values)*p/100] }
	var ratios []float64
	for i := range times[0] {
		ratios = append(ratios, times[1][i]/times[0][i])
	}
	t.Logf("%s: release 0.4.0 %.1f ms (p90 %.1f), this build %.1f ms (p90 %.1f), median ratio of %d pairs %.3f", figure,
		percentile(times[0], 50), percentile(times[0], 90), percentile(times[1], 50), percentile(times[1], 90), len(ratios), percentile(ratios, 50))
}

func millisOfStart(t *testing.T, program, dir string) (ready, acknowledged float64) {
	b := newBroker(t, "--port", "0", "--data-dir", dir)
	b.Command[0] = program
	began := time.Now()
	b.Start()
	// AwaitReady and time.Sleep have steps of a millisecond, which is a tenth of the result.
	for !b.Ready() && time.Since(began) < time.Second {
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 200_000}, nil) // a signal only shortens the pause
	}
	b.AwaitReady()
	ready = time.Since(began).Seconds() * 1000
	firstProduce(t, b, "start")
	acknowledged = time.Since(began).Seconds() * 1000
	b.Stop()
	return ready, acknowledged
}
