package main

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/millrace/millrace/internal/cli/launch"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
	"github.com/millrace/millrace/wire/record"
)

var rewrite = flag.Bool("rewrite", false, "write what the scripts' cmp finds into the scripts")

var (
	binary string // path of the test binary under the name millrace
	kafka  string // address of the broker for all scripts; each script uses its own topics
)

// The test binary contains the whole program, and runs main if its name is millrace. This saves a
// second link of the same code.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "millrace" {
		commit = "1a2b3c4-dirty"
		main()
	}
	// Most tests wait for other processes, so more of them run at once than there are processors.
	if err := flag.Set("test.parallel", strconv.Itoa(max(6, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
	flag.Parse()
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "millrace-cmd-test-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		binary = filepath.Join(dir, "bin", "millrace")
		if err := installSelf(binary); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		server := brokerproc.Server(dir, binary, "server", "--port", "0", "--data-dir", filepath.Join(dir, "data"))
		defer server.Kill()
		if err := brokerproc.StartAll(context.Background(), wait.Limit, server); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		kafka = server.Kafka
		return m.Run()
	}())
}

// installSelf makes the test binary available at path. A symbolic link would not do: the demo
// starts its brokers with os.Executable, which resolves it.
func installSelf(path string) error {
	self, err := os.Executable()
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755)); err != nil {
		return err
	}
	if os.Link(self, path) == nil {
		return nil
	}
	program, err := os.ReadFile(self) // path is on another file system
	if err != nil {
		return err
	}
	return os.WriteFile(path, program, 0o755)
}

// startServer starts a broker for one test. Its log directory is data in dir.
func startServer(t *testing.T, dir string, settings ...string) *brokertest.Node {
	t.Helper()
	return brokertest.NewNode(t, binary, "--port", "0", "--data-dir", filepath.Join(dir, "data")).Set(settings...).StartAndAwait()
}

// tool returns the commands of the binary under test, with further arguments.
func tool(t *testing.T, args ...string) brokertest.Tool {
	return brokertest.Tool{T: t, Program: binary}.With(args...)
}

// millrace runs the binary.
func millrace(t *testing.T, args ...string) (stdout, stderr string, exit int) {
	return tool(t).Run("", args...)
}

// waitForFile waits until a file matches a pattern.
func waitForFile(t testing.TB, pattern string) {
	t.Helper()
	wait.For(t, pattern, func() bool {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		return len(files) > 0
	})
}

// testKey is the key of the subtest among the values of a script.
type testKey struct{}

func testOf(ts *testscript.TestScript) testing.TB { return ts.Value(testKey{}).(testing.TB) }

// The scripts compare stdout, stderr and exit codes of the real binary. In addition to testscript's
// own commands there are
//
//	exits CODE program args...   run and compare the exit code
//	waitfile FILE                wait until a file exists
//	until PATTERN program args   repeat until stdout matches
//	ports FILE VAR [KEY]         set VAR to an address in a ports file, by default the broker's
//	signal TERM|INT              send a signal to the last background command
//	busyport VAR                 set VAR to a port on which this process listens
//	kafkadir DIR                 create a log directory that Apache Kafka 4.4.0 has written
//	oldlog FILE                  write the log of a partition with message formats 2, 1, 0 and 2
func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:                 filepath.Join("testdata", "script"),
		UpdateScripts:       *rewrite,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(e *testscript.Env) error {
			e.Values[testKey{}] = e.T()
			e.Setenv("PATH", filepath.Dir(binary)+string(filepath.ListSeparator)+os.Getenv("PATH"))
			e.Setenv("MILLRACE_BROKERS", kafka)
			e.Setenv("KAFKA", kafka)
			e.Setenv("BINARY", binary)
			files, err := filepath.Abs(filepath.Join("..", "..", "engine", "testdata", "kafka"))
			if err != nil {
				return err
			}
			e.Setenv("KAFKA_FILES", files)
			e.Setenv("PID", strconv.Itoa(os.Getpid()))
			return nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"exits":      exits,
			"onterminal": onTerminal,
			"until":      until,
			"waitfile":   func(ts *testscript.TestScript, _ bool, args []string) { waitForFile(testOf(ts), ts.MkAbs(args[0])) },
			"ports": func(ts *testscript.TestScript, _ bool, args []string) {
				var p launch.Ports
				ts.Check(json.Unmarshal([]byte(ts.ReadFile(args[0])), &p))
				ts.Setenv(args[1], p.Kafka)
				if len(args) > 2 {
					var all map[string]any
					ts.Check(json.Unmarshal([]byte(ts.ReadFile(args[0])), &all))
					ts.Setenv(args[1], fmt.Sprint(all[args[2]]))
				}
			},
			"signal": func(ts *testscript.TestScript, _ bool, args []string) {
				running := ts.BackgroundCmds()
				ts.Check(running[len(running)-1].Process.Signal(map[string]os.Signal{"TERM": syscall.SIGTERM, "INT": os.Interrupt}[args[0]]))
			},
			"busyport": func(ts *testscript.TestScript, _ bool, args []string) {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				ts.Check(err)
				ts.Defer(func() { _ = l.Close() })
				ts.Setenv(args[0], strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
			},
			"oldlog": func(ts *testscript.TestScript, _ bool, args []string) {
				value := func(offset int64) []byte { return fmt.Appendf(nil, "value %d", offset) }
				old := func(offset int64) legacytest.Record {
					return legacytest.Record{Offset: offset, Timestamp: 1_600_000_000_000, Value: value(offset)}
				}
				var b record.Builder
				var log []byte
				add := func(offset int64) {
					b.Reset(record.BuildOptions{BaseOffset: offset})
					b.Add(1_700_000_000_000, nil, value(offset))
					var err error
					log, _, err = b.Build(log)
					ts.Check(err)
				}
				add(0)
				log = legacytest.Append(log, legacytest.Set{Magic: 1, Codec: legacytest.Gzip}, old(1), old(2))
				log = legacytest.Append(log, legacytest.Set{Magic: 0}, old(3))
				add(4)
				ts.Check(os.WriteFile(ts.MkAbs(args[0]), log, 0o644))
			},
			"kafkadir": func(ts *testscript.TestScript, _ bool, args []string) {
				files, err := zip.OpenReader(filepath.Join("..", "..", "internal", "storage", "kraft", "testdata", "kafka.zip"))
				ts.Check(err)
				defer files.Close()
				ts.Check(os.CopyFS(ts.MkAbs(args[0]), files))
			},
		},
	})
}

func exits(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	var exit *exec.ExitError
	got := 0
	if errors.As(err, &exit) {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("%s: exit code %d, want %d", strings.Join(args[1:], " "), got, want)
	}
}

func until(ts *testscript.TestScript, _ bool, args []string) {
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	wait.ForNoError(testOf(ts), strings.Join(args[1:], " ")+" to print "+args[0], func() error {
		err := ts.Exec(args[1], args[2:]...)
		if out := ts.ReadFile("stdout"); err != nil || !pattern.MatchString(out) {
			return errors.Join(fmt.Errorf("it printed %q", out), err)
		}
		return nil
	})
}

// onTerminal runs a shell command with a terminal at $TTY, and stores what that shows in the file screen.
// The ttyout of testscript may lack the last output, because it closes the terminal before reading it all.
func onTerminal(ts *testscript.TestScript, _ bool, args []string) {
	near, far := terminal(testOf(ts))
	shown := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(near) // it ends with EIO when the other end is closed
		shown <- b
	}()
	ts.Setenv("TTY", far.Name())
	ts.Check(errors.Join(ts.Exec("sh", "-c", args[0]), far.Close()))
	ts.Check(os.WriteFile(ts.MkAbs("screen"), <-shown, 0o644))
}
