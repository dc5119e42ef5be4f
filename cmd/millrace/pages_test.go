package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/page"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// securityFlags matches the flags that every command for a running broker has in its help.
var securityFlags = regexp.MustCompile(`\nTLS and login:\n( .*\n)+`)

func TestPageOfCommandsIsCurrent(t *testing.T) {
	root := newRoot()
	var index, sections strings.Builder
	var shared string
	var describe func(c *cobra.Command)
	describe = func(c *cobra.Command) {
		help := cli.HelpText(c, page.Width)
		flags := securityFlags.FindString(help)
		if shared == "" {
			shared = flags
		}
		level, note := "##", ""
		if c.HasParent() && c.Parent() != root {
			level = "###"
		}
		if flags != "" && flags == shared {
			help, note = strings.Replace(help, flags, "", 1), "The command also takes the [flags for TLS and login](#flags-for-tls-and-login).\n"
		}
		fmt.Fprintf(&sections, "\n%s %s\n```text\n%s```\n%s", level, c.CommandPath(), help, note)
		if c.Parent() == root {
			index.WriteString(page.Item(fmt.Sprintf("[`%s`](#millrace-%[1]s): %s", c.Name(), c.Short)))
		}
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				describe(sub)
			}
		}
	}
	describe(root)
	page.Check(t, "../../docs/commands.md", "\n"+index.String()+sections.String()+"\n## Flags for TLS and login\n```text"+shared+"```\n", *rewrite)
}

// The examples of the page run in its order against one new broker, and print what the page shows.
func TestPageOfConceptsShowsRealOutput(t *testing.T) {
	const path = "../../docs/concepts.md"
	text := testfile.Read(t, path)
	server := startServer(t, t.TempDir())
	clusterID := regexp.MustCompile(`(?m)^(cluster +)\S{22}$`)
	commands := 0
	got := regexp.MustCompile("(?s)```console\n.*?```").ReplaceAllStringFunc(text, func(block string) string {
		shown := "```console\n"
		for line := range strings.Lines(block) {
			command, isCommand := strings.CutPrefix(line, "$ ")
			if !isCommand {
				continue
			}
			commands++
			shell := exec.CommandContext(t.Context(), "sh", "-c", command)
			shell.Env = []string{"PATH=" + filepath.Dir(binary) + ":" + os.Getenv("PATH"), "MILLRACE_BROKERS=" + server.Kafka, "LC_ALL=C"}
			out, err := shell.CombinedOutput()
			if err != nil {
				t.Fatalf("%s%v\n%s", line, err, out)
			}
			shown += line + string(out)
		}
		// The page shows the default port. A port with five digits makes its column wider.
		if len(server.Kafka) > len("127.0.0.1:9092") {
			shown = strings.Replace(shown, "ADDRESS ", "ADDRESS", 1)
		}
		shown = strings.ReplaceAll(shown, server.Kafka, "127.0.0.1:9092")
		for _, age := range [][2]string{{`(?m)^[\d.]+ m?s behind.*$`, "12 ms behind"}, {`AGE +NOTE`, "AGE   NOTE"}, {`(?m) [1-9][\d.]*m?s$`, " 12ms"}} {
			shown = regexp.MustCompile(age[0]).ReplaceAllString(shown, age[1]) // ages and rates differ in each run
		}
		return clusterID.ReplaceAllString(shown, "${1}R2ayoiJfT6ut7RwDdH7NGQ") + "```"
	})
	if commands == 0 {
		t.Fatalf("%s has no commands", path)
	}
	if *rewrite {
		testfile.Write(t, path, got)
	} else if diff := cmp.Diff(text, got); diff != "" {
		t.Errorf("%s is outdated; run `make generate` (- page, + output):\n%s", path, diff)
	}
}
