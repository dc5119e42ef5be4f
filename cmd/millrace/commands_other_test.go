package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// The program for other systems has the commands for a running broker, and no package of the broker.
func TestClientHalfImportsNoBroker(t *testing.T) {
	t.Parallel()
	const module = "github.com/millrace/millrace/"
	for _, platform := range []string{"darwin/arm64", "windows/amd64", "linux/arm"} {
		system, architecture, _ := strings.Cut(platform, "/")
		list := exec.Command("go", "list", "-deps", ".")
		list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+architecture)
		out, err := list.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", platform, err, out)
		}
		packages := strings.Fields(string(out))
		if !slices.Contains(packages, module+"internal/cli/recordcmd") {
			t.Errorf("%s has no commands for records", platform)
		}
		for _, name := range []string{"broker", "engine", "segment", "netio", "internal/vfs", "bench/floor"} {
			if slices.Contains(packages, module+name) {
				t.Errorf("%s imports %s, which needs 64-bit Linux", platform, name)
			}
		}
	}
}

// The commands for a running broker work in a 32-bit program. The server says in one sentence where
// it runs.
func TestClientHalfWorksElsewhere(t *testing.T) {
	effort.OnlyFull(t, "compiles the whole program for 386")
	if runtime.GOARCH != "amd64" || testing.Short() {
		t.Skip("builds a program for 386, which only amd64 can run")
	}
	small := filepath.Join(t.TempDir(), "millrace")
	build := exec.Command("go", "build", "-o", small, ".")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH=386")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	run := func(input string, args ...string) string {
		c := exec.Command(small, args...)
		c.Env = append(os.Environ(), "MILLRACE_BROKERS="+kafka)
		c.Stdin = strings.NewReader(input)
		out, _ := c.CombinedOutput() // the text shows a failure, too
		return string(out)
	}
	for _, c := range []struct{ input, command, want string }{
		{"one\ntwo\n", "produce elsewhere", ""},
		{"", "consume elsewhere -g small -e", "one\ntwo\n"},
		{"", "topic describe elsewhere -o json", `"end_offset": 2`},
		{"", "group lag small", "small"},
		{"", "config get topic/elsewhere retention.ms -o value", "604800000"},
		{"", "cluster health", "healthy"},
		{"", "bench run --rate 100/s --duration 200ms --warmup 0s --allow-disturbed --live off", "each once, in order, unchanged"},
		{"", "server --port 0", "millrace: millrace server runs on 64-bit Linux, not on linux/386"},
		{"", "log verify data", "millrace: millrace log runs on 64-bit Linux, not on linux/386"},
	} {
		if got := run(c.input, strings.Fields(c.command)...); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", c.command, got, c.want)
		}
	}
}
