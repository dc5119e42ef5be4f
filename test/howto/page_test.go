package howto

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// page is a how-to that a test follows from top to bottom. The test takes each block of code in turn,
// and does what the prose between them says. It fails if a block is left at its end.
type page struct {
	*testing.T
	dir          string // The commands run here, and the absolute paths of the page lie below it.
	prose        string
	blocks       []string
	replacements []string // Each pair is a text of the page and the text that the test uses.
	environment  []string
}

var codeBlock = regexp.MustCompile("(?ms)^( *)```\\w*\n(.*?)^ *```")

func openPage(t *testing.T, name string) *page {
	text := testfile.Read(t, filepath.Join(pagesDir, name+".md"))
	p := &page{T: t, dir: t.TempDir(), prose: strings.Join(strings.Fields(codeBlock.ReplaceAllString(text, "")), " ")}
	for _, block := range codeBlock.FindAllStringSubmatch(text, -1) {
		p.blocks = append(p.blocks, strings.ReplaceAll("\n"+block[2], "\n"+block[1], "\n")[1:])
	}
	for _, dir := range []string{"/var/lib", "/backups", "/disk1", "/disk2", "/etc/millrace", "/tmp/bucket"} {
		p.replace(dir, p.path(dir))
	}
	programs := t.TempDir()
	p.must(os.Symlink(binary.Path(t), filepath.Join(programs, "millrace")))
	p.must(os.MkdirAll(p.path("/var/lib"), 0o755))
	p.must(os.WriteFile(p.path("variables"), nil, 0o600))
	// The commands get no keys, proxies or brokers from the environment of the test.
	p.environment = []string{"PATH=" + programs + ":" + os.Getenv("PATH"), "HOME=" + p.dir, "TMPDIR=" + t.TempDir()}
	return p
}

func (p *page) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// path returns the place of a path of the page in this test.
func (p *page) path(name string) string { return filepath.Join(p.dir, name) }

// replace changes a text in all later commands. It precedes the earlier replacements.
func (p *page) replace(text, by string) { p.replacements = slices.Insert(p.replacements, 0, text, by) }

func (p *page) adapt(text string) string { return strings.NewReplacer(p.replacements...).Replace(text) }

// use points the commands without -b to these brokers.
func (p *page) use(addresses ...string) {
	p.shell("export MILLRACE_BROKERS=" + strings.Join(addresses, ","))
}

// next takes the next block.
func (p *page) next() string {
	p.Helper()
	if len(p.blocks) == 0 {
		p.Fatal("the page has fewer blocks than its test")
	}
	block := p.blocks[0]
	p.blocks = p.blocks[1:]
	return p.adapt(block)
}

// leaveOut takes the next block without running it. The block must contain the text.
func (p *page) leaveOut(text string) {
	p.Helper()
	if block := p.next(); !strings.Contains(block, text) {
		p.Fatalf("the test leaves out a block with %q, but the next one is:\n%s", text, block)
	}
}

// quoted returns a command or a setting that the prose has between backticks.
func (p *page) quoted(code string) string {
	p.Helper()
	if !strings.Contains(p.prose, "`"+code+"`") {
		p.Fatalf("the page no longer says `%s`", code)
	}
	return p.adapt(code)
}

// preamble lets a script continue in the directory and with the variables of the previous one.
func (p *page) preamble() string {
	return fmt.Sprintf("set -eo pipefail\ncd %q\n. ./variables\n", p.dir)
}

// try runs a script, and returns its output. Its background jobs run until the end of the test.
func (p *page) try(script string, codes ...int) (string, error) {
	p.Helper()
	output, err := os.CreateTemp(p.dir, "output")
	p.must(err)
	defer output.Close()
	ctx, cancel := context.WithTimeout(p.Context(), wait.Limit)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", p.preamble()+script+"\nexport -p > variables")
	shell.Env = p.environment
	shell.Stdout, shell.Stderr = output, output
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	err = shell.Run()
	if shell.Process != nil && syscall.Kill(-shell.Process.Pid, 0) == nil {
		p.Cleanup(func() { _ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }) // The jobs may have ended.
	}
	text := testfile.Read(p, output.Name())
	var exit *exec.ExitError
	if errors.As(err, &exit) && slices.Contains(codes, exit.ExitCode()) {
		err = nil
	}
	if err != nil {
		return text, fmt.Errorf("%s\nended with %w, and printed:\n%s", script, err, text)
	}
	return text, nil
}

// shell runs a script that must exit with 0, or with one of the codes.
func (p *page) shell(script string, codes ...int) string {
	p.Helper()
	text, err := p.try(script, codes...)
	p.must(err)
	return text
}

// until repeats a script until it exits with 0.
func (p *page) until(script string) {
	p.Helper()
	wait.ForNoError(p, script, func() error {
		_, err := p.try(script)
		return err
	})
}

// tryBlock runs a block. If its commands begin with a prompt, the other lines are their output.
func (p *page) tryBlock(block string, codes ...int) (output string, err error) {
	if !strings.HasPrefix(block, "$ ") {
		return p.try(block, codes...)
	}
	for _, step := range strings.Split("\n"+block, "\n$ ")[1:] {
		command, shown, _ := strings.Cut(step, "\n")
		if output, err = p.try(command, codes...); err != nil {
			return output, err
		}
		if line := missingLine(shown, output); line != "" {
			return output, fmt.Errorf("%s\nprinted:\n%s\nbut the page shows:\n%s", command, output, line)
		}
	}
	return output, nil
}

// run runs the next block, and returns its last output.
func (p *page) run(codes ...int) string {
	p.Helper()
	output, err := p.tryBlock(p.next(), codes...)
	p.must(err)
	return output
}

// await repeats the next block until it passes, where the page says to wait.
func (p *page) await() (output string) {
	p.Helper()
	block := p.next()
	wait.ForNoError(p, block, func() (err error) {
		output, err = p.tryBlock(block)
		return err
	})
	return output
}

// process prepares the last command of a block as a process that gets further arguments. The commands
// before it run at once.
func (p *page) process(prepare func(string, ...string) *brokerproc.Process, block string) *brokertest.Node {
	p.Helper()
	lines := strings.Split(strings.TrimSpace(strings.ReplaceAll(block, "\\\n", "")), "\n")
	p.shell(strings.Join(lines[:len(lines)-1], "\n"))
	process := prepare(p.TempDir(), "bash", "-c", p.preamble()+"exec env "+lines[len(lines)-1]+` "$@"`, "bash")
	process.Env = p.environment
	return brokertest.Adopt(p.T, process)
}

// server prepares a block that ends with `millrace server`. The listeners keep it from the default
// ports, and on loopback.
func (p *page) server(block, listeners string) *brokertest.Node {
	p.Helper()
	return p.process(brokerproc.Server, block).Set("listeners="+listeners, "millrace.admin.listener=off")
}

var (
	figure = regexp.MustCompile(`\S*\d\S*( (B|KiB|MiB)\b\S*)?|[\w-]{22}`) // a random id may have no digit
	blanks = regexp.MustCompile(`[ \t]+`)
)

// missingLine returns the first line of a page that an output lacks, or "". The lines must come in
// their order. Figures and widths of columns may differ, and three dots stand for any text.
func missingLine(shown, output string) string {
	simplify := func(line string) string {
		return figure.ReplaceAllString(strings.TrimSpace(blanks.ReplaceAllString(line, " ")), "N")
	}
	rest := strings.Split(output, "\n")
	for line := range strings.Lines(shown) {
		if strings.TrimSpace(line) == "..." {
			continue
		}
		before, _, isOpen := strings.Cut(line, "...")
		i := slices.IndexFunc(rest, func(printed string) bool {
			if isOpen {
				return strings.HasPrefix(strings.TrimSpace(printed), strings.TrimLeft(before, " "))
			}
			return simplify(printed) == simplify(line)
		})
		if i < 0 {
			return line
		}
		rest = rest[i+1:]
	}
	return ""
}

func TestMissingLine(t *testing.T) {
	const output = "note\ncopied 12 B to /a\nA   B\nid  x=1\n"
	for shown, want := range map[string]string{
		"copied 1.5 KiB to /a\n...\nA B\nid ...\n": "",
		"saved 12 B to /a\n":                       "saved 12 B to /a\n",
		"A B\nnote\n":                              "note\n",
		"name ...\n":                               "name ...\n",
	} {
		if got := missingLine(shown, output); got != want {
			t.Errorf("%q lacks %q, want %q", shown, got, want)
		}
	}
}
