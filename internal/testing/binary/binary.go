// Package binary gives tests the path of the millrace binary, and of the binaries of earlier
// releases. Each binary is linked once for all test packages.
package binary

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

const variable = "MILLRACE_TEST_BINARY"

// Use makes path the binary under test, unless it is empty. TestMain calls it with the value of a
// flag, before Find and Path.
func Use(path string) { named = path }

var named string

// Path returns the absolute path of the binary under test, whose name is usually millrace. It is
// the argument of Use, or else MILLRACE_TEST_BINARY, or else bin/test/millrace, which Path builds.
//
// Path also tells `go test` that the result of the package depends on the binary and its sources.
// Go ignores files outside the module, so a binary from elsewhere needs -count=1.
func Path(t testing.TB) string {
	t.Helper()
	path, err := Find()
	if err = errors.Join(err, recordInputs()); err != nil {
		t.Fatal(err)
	}
	return path
}

// Find is Path for TestMain. Go records the inputs of a package only while its tests run, so the
// tests must also call Path. Otherwise a cached result hides a changed binary.
func Find() (string, error) { return find() }

var find = sync.OnceValues(func() (string, error) {
	if path := given(); path != "" {
		if _, err := os.Stat(path); err != nil {
			return "", fmt.Errorf("the binary under test (-millrace or %s): %w", variable, err)
		}
		return filepath.Abs(path)
	}
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	// The go command links nothing if the file is up to date.
	path := filepath.Join(root, "bin", "test", "millrace")
	return path, withLock(path, func() error { return build(root, path) })
})

func given() string {
	if named != "" {
		return named
	}
	return os.Getenv(variable)
}

// recordInputs reads the variable, the attributes of the binary and the directories of the module.
// The go command logs these reads, and uses a cached result only while all of them are unchanged.
var recordInputs = sync.OnceValue(func() error {
	if path := given(); path != "" {
		if _, err := os.Stat(path); err != nil {
			return err
		}
	}
	root, err := moduleRoot()
	if err != nil {
		return nil // a test binary that runs outside the module has no cached result
	}
	// The go command does not log this open. A logged one would make the result depend on the times of
	// .git and bin, which change with each make.
	fd, err := unix.Open(root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("opening %s: %w", root, err)
	}
	dir := os.NewFile(uintptr(fd), root)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	for _, name := range slices.DeleteFunc(names, hasNoSources) {
		// A directory that another test has just removed is no source, so errors do not matter.
		_ = filepath.WalkDir(filepath.Join(root, name), func(_ string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() && hasNoSources(entry.Name()) {
				return filepath.SkipDir
			}
			return nil
		})
	}
	return err
})

func hasNoSources(name string) bool {
	return strings.HasPrefix(name, ".") || name == "bin" || name == "dist" || name == "testdata" || name == "node_modules"
}

// startDir is the directory of the package under test. A test may change the working directory
// later.
var startDir, _ = os.Getwd()

func moduleRoot() (string, error) {
	for dir := startDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
	}
	return "", fmt.Errorf("%s is not in the module, so the binary under test cannot be built: set %s", startDir, variable)
}

// build links the command of the module in root. It adds no flag for the compiler, so it reuses the
// packages that were compiled for the tests. Omitting the symbols shortens the link.
func build(root, output string, flags ...string) error {
	cmd := exec.Command("go", slices.Concat([]string{"build", "-ldflags", "-s -w", "-o", output}, flags, []string{"./cmd/millrace"})...)
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOGC=400")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", output, err, out)
	}
	return nil
}

// withLock runs f while no other process or goroutine works on path. It creates the directory of
// path.
func withLock(path string, f func() error) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	lock, err := os.OpenFile(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer lock.Close() // releases the lock
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Flock(int(lock.Fd()), unix.LOCK_EX)
	}
	if err != nil {
		return fmt.Errorf("locking %s: %w", lock.Name(), err)
	}
	return f()
}
