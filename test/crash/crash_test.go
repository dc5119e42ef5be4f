// Package crash tests the real binary with power cuts, kills, failing system calls and full disks.
// The data is on separate file systems on loop devices. An ioctl stops such a file system like a
// power cut: everything that the kernel has not written is lost. In half of the cuts, random dirty
// pages are written before, which tears batches. Then the file system is mounted again and the
// broker is started. Every acknowledged record must exist once and in order.
//
// Power cuts need root and a kernel that supports the ioctl for ext4 and XFS. Nothing is mounted
// unless -cuts is given. If something is missing, the tests are skipped with a message. strace
// injects the errors of system calls. `make crash` runs a part of the tests, and `make crash
// FULL=1` all of them.
//
// A test mostly waits, for a start or for the journal. So its faults are divided into rounds with a
// broker each, and the rounds of all tests run in parallel.
package crash

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
)

var (
	cuts    = flag.Int("cuts", 0, "power cuts of each test; 0: mount nothing")
	kills   = flag.Int("kills", 5, "kills -9")
	faults  = flag.Int("faults", 1, "moments at which each kind of system call fails")
	fills   = flag.Int("fills", 1, "how often a tmpfs is filled and emptied; an ext4 is filled twice as often")
	damages = flag.Int("damages", 0, "damaged files on one of three nodes")
	late    = flag.Int("late", 0, "power cuts, and as many kills, of three nodes while one disk is late; 42 cover all cases")
	named   = flag.String("millrace", "", "the binary under test; default: MILLRACE_TEST_BINARY, or else it is built")
	seed    = flag.Uint64("seed", 0, "of all that is random here; 0: MILLRACE_TEST_SEED, or else 1")
)

// inNamespace is set when the test binary runs one round in its own mount namespace. Its mounts and
// loop devices disappear with the process.
const inNamespace = "MILLRACE_CRASH_ALONE"

var (
	millrace string // the binary under test
	base     string // directory of the disk images; a file system in memory if mounts are possible
	missing  string // why there are no disks, or ""
	bootFile string // file that the brokers read as the boot id
)

func TestMain(m *testing.M) {
	brokertest.RunWrapper()
	// Rounds mostly wait, so more of them run than there are processors. -parallel overrides this.
	_ = flag.Set("test.parallel", strconv.Itoa(3*runtime.GOMAXPROCS(0))) // the flag exists
	flag.Parse()
	binary.Use(*named)
	os.Exit(run(m))
}

func run(m *testing.M) int {
	var err error
	if millrace, err = binary.Find(); err == nil {
		base, err = os.MkdirTemp("", "millrace-crash-")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(base)
	switch {
	case *cuts == 0:
		missing = "file systems of their own are mounted only for -cuts, as `make crash` runs it"
	case os.Getuid() != 0:
		missing = "only root can mount file systems"
	case os.Getenv(inNamespace) != "":
		missing = prepare()
		defer func() { _ = unix.Unmount(base, unix.MNT_DETACH) }()
	case selfInNamespace("-test.list=^$").Run() != nil:
		missing = "a mount namespace cannot be created"
	}
	return m.Run()
}

// selfInNamespace returns a command that runs this test binary in a new mount namespace, with the
// same sizes and seed.
func selfInNamespace(args ...string) *exec.Cmd {
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	self := exec.Command("/proc/self/exe", append(args, "-millrace="+millrace)...)
	self.Env = append(os.Environ(), inNamespace+"=1")
	self.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return self
}

// onOwnMachine runs the body of a test. If disks are possible, it does so in a new process with its
// own mount namespace. The boot id belongs to the namespace, so a power cut in one test does not
// look like a reboot to the brokers of another.
func onOwnMachine(t *testing.T, body func(t *testing.T)) {
	t.Helper()
	binary.Path(t)
	if missing != "" || os.Getenv(inNamespace) != "" {
		body(t)
		return
	}
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	out, err := selfInNamespace("-test.v", "-test.run="+pattern).CombinedOutput()
	var report strings.Builder
	for line := range strings.Lines(string(out)) {
		if !frameLine.MatchString(line) {
			report.WriteString(line)
		}
	}
	switch text := "\n" + strings.TrimRight(report.String(), "\n"); {
	case err == nil && strings.Contains(string(out), "--- SKIP: "+t.Name()):
		t.Skip(text)
	case err == nil && strings.Contains(string(out), "--- PASS: "+t.Name()+" "):
		t.Log(text)
	default:
		t.Fatalf("the process of the test has not passed (%v):%s", err, text)
	}
}

// frameLine matches the lines with which `go test -v` reports the progress of a test.
var frameLine = regexp.MustCompile(`^\s*(=== |--- |PASS\n|FAIL\n)`)

// perRound limits the number of faults for one topic, so that it can be read quickly at the end.
const perRound = 50

// rounds divides total faults into parallel subtests of at most size faults. round gets the number
// of its first fault and its count.
func rounds(t *testing.T, total, size int, round func(t *testing.T, first, n int)) {
	for first := 0; first < total; first += size {
		t.Run(strconv.Itoa(first), func(t *testing.T) {
			t.Parallel()
			onOwnMachine(t, func(t *testing.T) { round(t, first, min(size, total-first)) })
		})
	}
}

// prepare creates a file system in memory for the disk images, and a boot id that can change. It
// returns the reason if that is not possible.
func prepare() string {
	if err := unix.Mount("tmpfs", base, "tmpfs", 0, "size=8g"); err != nil {
		return "mounting is forbidden here: " + err.Error()
	}
	bootFile = filepath.Join(base, "boot_id")
	reboot(rand.New(rand.NewPCG(*seed, 0)))
	if err := unix.Mount(bootFile, "/proc/sys/kernel/random/boot_id", "", unix.MS_BIND, ""); err != nil {
		return "the boot id cannot be covered: " + err.Error()
	}
	return ""
}

// needDisks skips a test if there are no disks.
func needDisks(t *testing.T) {
	t.Helper()
	if missing != "" {
		t.Skip("SKIPPED: ", missing)
	}
}

// reboot changes the boot id for the brokers that start from now on.
func reboot(r *rand.Rand) {
	if err := os.WriteFile(bootFile, fmt.Appendf(nil, "%016x-%016x\n", r.Uint64(), r.Uint64()), 0o644); err != nil {
		panic(err) // the file is in memory
	}
}

// random returns the random source of a test.
func random(t *testing.T) *rand.Rand {
	seed := *seed
	if seed == 0 {
		seed = effort.Seed(t)
	}
	t.Logf("again: -run '%s' -seed %d", t.Name(), seed)
	sum := uint64(0)
	for _, c := range t.Name() {
		sum = sum*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(seed, sum))
}
