package brokertest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

// Tool runs the commands of a binary. A line is split into arguments at blanks. The output of a
// line is its stdout followed by its stderr.
type Tool struct {
	T       testing.TB
	Program string
	Env     []string // nil: the environment of the test
	args    []string // follow the arguments of each command
}

// With returns a tool that appends further arguments to each command.
func (c Tool) With(args ...string) Tool {
	c.args = slices.Concat(c.args, args)
	return c
}

// Run runs a command with any exit code.
func (c Tool) Run(stdin string, args ...string) (stdout, stderr string, code int) {
	c.T.Helper()
	_, end := c.start(stdin, args)
	return end()
}

// Begin starts a line. end waits for its end, which is at the latest the end of the test.
func (c Tool) Begin(line string) (process *os.Process, end func() (stdout, stderr string, code int)) {
	c.T.Helper()
	process, end = c.start("", strings.Fields(line))
	c.T.Cleanup(func() {
		stdout, stderr, _ := end()
		if c.T.Failed() {
			c.T.Logf("output of millrace %s:\n%s%s", line, stdout, stderr)
		}
	})
	return process, end
}

func (c Tool) start(stdin string, args []string) (*os.Process, func() (stdout, stderr string, code int)) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), processLimit)
	cmd := exec.CommandContext(ctx, c.Program, slices.Concat(args, c.args)...)
	var stdout, stderr strings.Builder
	cmd.Env = c.Env
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		cancel()
		c.T.Fatal(err)
	}
	return cmd.Process, func() (string, string, int) {
		defer cancel()
		_ = cmd.Wait() // the exit code says the same
		return stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
	}
}

// Succeed runs a command, and fails the test unless its exit code is 0.
func (c Tool) Succeed(stdin string, args ...string) (stdout, stderr string) {
	c.T.Helper()
	stdout, stderr, code := c.Run(stdin, args...)
	if code != 0 {
		c.T.Fatalf("%q: exit code %d\n%s%s", slices.Concat(args, c.args), code, stdout, stderr)
	}
	return stdout, stderr
}

// Try runs a line, and returns an error unless it has the exit code and prints all the texts.
func (c Tool) Try(code int, line string, texts ...string) (output string, err error) {
	c.T.Helper()
	began := time.Now()
	stdout, stderr, got := c.Run("", strings.Fields(line)...)
	c.T.Logf("%s millrace %s: exit code %d after %s", began.Format("04:05.0"), line, got, time.Since(began).Round(time.Millisecond))
	output = stdout + stderr
	if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		err = fmt.Errorf("millrace %s %q: exit code %d, want %d and %q:\n%s", line, c.args, got, code, texts, output)
	}
	return output, err
}

// Must is like Try, and an error ends the test.
func (c Tool) Must(code int, line string, texts ...string) (output string) {
	c.T.Helper()
	output, err := c.Try(code, line, texts...)
	if err != nil {
		c.T.Fatal(err)
	}
	return output
}

// Expect is like Must, but lets the failed test go on.
func (c Tool) Expect(code int, line string, texts ...string) {
	c.T.Helper()
	if _, err := c.Try(code, line, texts...); err != nil {
		c.T.Error(err)
	}
}

// Until repeats Try until it returns no error.
func (c Tool) Until(code int, line string, texts ...string) {
	c.T.Helper()
	wait.ForNoError(c.T, line, func() error {
		_, err := c.Try(code, line, texts...)
		return err
	})
}
