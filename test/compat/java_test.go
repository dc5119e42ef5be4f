//go:build compat

package compat

import (
	"bufio"
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// The programs in clients/java test Kafka's Java clients. A suite runs all its steps in one JVM and
// prints a line for each, see Steps.java.

// javaClasses compiles the programs once for all tests.
var javaClasses = sync.OnceValues(func() (string, error) {
	sources, err := filepath.Glob("clients/java/*.java")
	if err != nil {
		return "", err
	}
	dir := filepath.Join(scratchDir, "classes")
	argv := append([]string{"-J-XX:TieredStopAtLevel=1", "-nowarn", "-d", dir, "-cp", kafkaJars}, sources...)
	out, err := exec.CommandContext(context.Background(), "javac", argv...).CombinedOutput()
	if err != nil {
		_, _ = os.Stderr.Write(out)
	}
	return dir, err
})

// compatJava returns the command line of a program.
func compatJava(t testing.TB, class string, args ...string) []string {
	t.Helper()
	dir, err := javaClasses()
	if err != nil {
		t.Fatalf("javac: %v", err)
	}
	return java(dir+":clients/java:"+kafkaJars, "compat."+class, args...)
}

// javaSuite runs a suite of the Java programs against a broker with the given settings. Each step
// is a subtest.
func javaSuite(t *testing.T, suite string, settings ...string) {
	t.Helper()
	parallelIfQuick(t)
	javaSteps(t, suite, startBroker(t, settings...))
}

// javaSteps is like javaSuite for a running broker. environment has more variables of the process.
func javaSteps(t *testing.T, suite, addr string, environment ...string) {
	t.Helper()
	argv := compatJava(t, "Steps", suite, addr)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var said bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), environment...), &said
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = 5 * time.Second
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	steps := 0
	selected := 0
	stepFailed := false
	lines := bufio.NewScanner(stdout)
	lines.Buffer(nil, 4<<20)
	for lines.Scan() {
		f := strings.Split(lines.Text(), "\t")
		if len(f) != 5 || f[0] != "step" {
			t.Errorf("%s printed: %s", suite, lines.Text())
			continue
		}
		steps++
		stepFailed = stepFailed || f[1] != "ok"
		t.Run(f[2], func(t *testing.T) {
			selected++
			if f[1] != "ok" {
				t.Errorf("after %s ms: %s", f[3], strings.ReplaceAll(f[4], `\n`, "\n"))
			}
		})
	}
	// The program runs all steps. The failure of one that -run leaves out also sets its exit code.
	if err := cmd.Wait(); (err != nil && !stepFailed) || selected == 0 {
		t.Errorf("%s ended after %d steps: %v", suite, steps, err)
	}
	if t.Failed() {
		t.Logf("stderr of %s:\n%s", suite, tail(said.String(), 40))
	}
}

func TestJavaProducer(t *testing.T) { javaSuite(t, "producers") }
func TestJavaConsumer(t *testing.T) { javaSuite(t, "consumers") }
func TestJavaAdmin(t *testing.T)    { javaSuite(t, "admins") }
func TestKafkaTools(t *testing.T)   { javaSuite(t, "tools") }

func TestJavaConsumerGroups(t *testing.T) { javaSuite(t, "epochs") }

// busyCleaner makes compacted topics roll and compact within a second instead of within hours.
var busyCleaner = []string{"log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0.01", "log.roll.ms=700"}

func TestKafkaConnect(t *testing.T) { javaSuite(t, "pipes", busyCleaner...) }
func TestKafkaStreams(t *testing.T) { javaSuite(t, "words", busyCleaner...) }

func TestJavaStreamsGroup(t *testing.T) { javaSuite(t, "threads") }
