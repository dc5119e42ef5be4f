package examples

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

var (
	// commandBlock matches a block of commands, and the block with its output if one follows.
	commandBlock = regexp.MustCompile("(?s)```sh\n(.*?)```\n(?:```text\n(.*?)```)?")
	goBlock      = regexp.MustCompile("(?s)\\]\\((\\.\\./examples/go/[^)]+)\\).*?```go\n(.*?)```")
	tutorialPort = regexp.MustCompile(`\b19[01]9[1-3]\b`)
	// jobNotice matches the line with which Bash reports a killed background job.
	jobNotice = regexp.MustCompile(`(?m)^bash: line \d+: +\d+ Killed .*\n`)
)

func readTutorial(t *testing.T) string {
	text, err := os.ReadFile("../docs/tutorial.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestTutorial runs the commands of the page in one shell, and compares the output of each block
// with the page. It changes only the ports and the place of the temporary directory.
func TestTutorial(t *testing.T) {
	t.Parallel()
	binary.Path(t) // makes a cached result depend on the sources that the tutorial builds
	page := readTutorial(t)
	ports := slices.Compact(slices.Sorted(slices.Values(tutorialPort.FindAllString(page, -1))))
	free, err := brokerproc.FreeAddresses(slices.Repeat([]string{"127.0.0.1"}, len(ports))...)
	if err != nil {
		t.Fatal(err)
	}
	page = tutorialPort.ReplaceAllStringFunc(page, func(port string) string {
		return strings.TrimPrefix(free[slices.Index(ports, port)], "127.0.0.1:")
	})
	blocks := commandBlock.FindAllStringSubmatch(page, -1)
	if len(blocks) == 0 || strings.Count(page, "```") != 2*(len(blocks)+strings.Count(page, "```\n```text\n")+strings.Count(page, "```go\n")) {
		t.Fatal("the page has a block that is not commands (sh), their output (text) or an excerpt (go)")
	}

	const separator = "end of the block\n"
	var script strings.Builder
	for _, block := range blocks {
		script.WriteString(block[1] + "echo " + separator)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*wait.Limit) // the first block compiles
	defer cancel()
	temporary, output := t.TempDir(), create(t, filepath.Join(t.TempDir(), "output"))
	shell := exec.CommandContext(ctx, "bash", "-c", script.String())
	shell.Dir = ".."
	shell.Stdout = output
	shell.Stderr = output
	shell.Env = append(shell.Environ(), "TMPDIR="+temporary)
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := shell.Run(); err != nil && shell.Process == nil {
		t.Fatal(err)
	}
	if syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) == nil {
		t.Error("the tutorial has left processes behind")
	}
	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("the tutorial has left files behind: %v, %v", left, err)
	}

	text, err := os.ReadFile(output.Name())
	if err != nil {
		t.Fatal(err)
	}
	rest := jobNotice.ReplaceAllString(string(text), "")
	for _, block := range blocks {
		got, after, ended := strings.Cut(rest, separator)
		rest = after
		if !ended || got != block[2] {
			t.Fatalf("these commands (ended: %v):\n%s\nprinted:\n%s\nbut the page shows:\n%s", ended, block[1], got, block[2])
		}
	}
}

// TestTutorialQuotesTheExamples compares each excerpt with the program whose link precedes it.
func TestTutorialQuotesTheExamples(t *testing.T) {
	page := readTutorial(t)
	excerpts := goBlock.FindAllStringSubmatch(page, -1)
	if len(excerpts) == 0 || len(excerpts) != strings.Count(page, "```go\n") {
		t.Fatal("the page has no excerpt, or one without a link to its program")
	}
	for _, excerpt := range excerpts {
		source, err := os.ReadFile(filepath.Join("../docs", excerpt[1]))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.ReplaceAll(string(source), "\t", ""), strings.ReplaceAll(excerpt[2], "\t", "")) {
			t.Errorf("%s does not contain:\n%s", excerpt[1], excerpt[2])
		}
	}
}
