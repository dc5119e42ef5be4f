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
	const ourLimit, totalLimit = 48 << 10, 624 << 10
	cmd := exec.Command(binary.Path(t), "version")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var ours, total int
	for _, line := range regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllStringSubmatch(string(out), -1) {
		n, _ := strconv.Atoi(line[2]) // the pattern allows only digits
		total += n
		if line[1] == "main" || strings.HasPrefix(line[1], "github.com/millrace/") {
			ours += n
		}
	}
	if ours == 0 || ours > ourLimit || total > totalLimit {
		t.Errorf("our packages allocate %d bytes (limit %d), and all packages %d (limit %d): "+
			"make tables and patterns with sync.OnceValue, and look at new libraries\n%s", ours, ourLimit, total, totalLimit, out)
	}
}

// figureStartInTurns compares the time to the first acknowledged record with that of release
// 0.1.0. The two binaries take turns, so that both meet the same state of the machine.
//
// The way in which a binary came into the page cache changes its start by up to a fifth, because a
// large write leaves larger pages than a read. So both binaries get the same history.
func figureStartInTurns(t *testing.T) {
	programs := [2]string{copyProgram(t, releaseBinary(t, "0.1.0")), copyProgram(t, binary.Path(t))}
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
	var fresh, existing [2][]float64
	for round := range 301 {
		for turn := range programs {
			i, dir := (round+turn)%2, t.TempDir()
			fresh[i] = append(fresh[i], millisToFirstRecord(t, programs[i], dir))
			existing[i] = append(existing[i], millisToFirstRecord(t, programs[i], dir))
		}
	}
	median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
	report := func(directory string, times [2][]float64) {
		var ratios []float64
		for i := range times[0] {
			ratios = append(ratios, times[1][i]/times[0][i])
		}
		t.Logf("%s directory: release 0.1.0 %.1f ms, this build %.1f ms, median ratio of %d pairs %.3f",
			directory, median(times[0]), median(times[1]), len(ratios), median(ratios))
	}
	report("new", fresh)
	report("existing", existing)
}

func millisToFirstRecord(t *testing.T, program, dir string) float64 {
	b := newBroker(t, "--port", "0", "--data-dir", dir)
	b.Command[0] = program
	began := time.Now()
	b.Start()
	// AwaitReady and time.Sleep have steps of a millisecond, which is a tenth of the result.
	for !b.Ready() && time.Since(began) < time.Second {
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 200_000}, nil) // a signal only shortens the pause
	}
	b.AwaitReady()
	firstProduce(t, b, "start")
	took := time.Since(began)
	b.Stop()
	return took.Seconds() * 1000
}
