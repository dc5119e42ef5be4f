package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
)

// NewMan returns the command that writes the manual pages of the packages.
func NewMan(newRoot func() *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Write the manual page of each command into a directory",
		Example: "  millrace man share/man/man1 && man -l share/man/man1/millrace-server.1",
		Args:    Needs("DIR"),
		Hidden:  true,
		RunE: func(c *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			return writePages(args[0], newRoot())
		},
	}
}

// writePages writes the page of a command and those of its sub-commands.
func writePages(dir string, c *cobra.Command) error {
	if err := os.WriteFile(filepath.Join(dir, pageName(c)+".1"), []byte(manPage(c)), 0o644); err != nil {
		return err
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			if err := writePages(dir, sub); err != nil {
				return err
			}
		}
	}
	return nil
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// manPage returns the help of a command in the format of man(7). The texts of the help are laid out
// already, so they are shown as they are.
func manPage(c *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"Millrace %s\" \"Millrace\"\n", strings.ToUpper(pageName(c)), Version)
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", pageName(c), roff(c.Short))
	section := func(title, text string) {
		if text = strings.Trim(text, "\n"); strings.TrimSpace(text) != "" {
			fmt.Fprintf(&b, ".SH %s\n.nf\n%s\n.fi\n", title, roff(fold(text, manWidth)))
		}
	}
	use := c.UseLine()
	if c.HasAvailableSubCommands() {
		use = c.CommandPath() + " COMMAND"
	}
	section("SYNOPSIS", use)
	section("EXAMPLES", c.Example)
	section("DESCRIPTION", c.Long)
	if c.HasAvailableLocalFlags() {
		section("OPTIONS", flagUsages(c.LocalFlags()))
	}
	var related []string
	if c.HasParent() {
		related = append(related, pageName(c.Parent())+"(1)")
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			related = append(related, pageName(sub)+"(1)")
		}
	}
	fmt.Fprintf(&b, ".SH SEE ALSO\n.nh\n.ad l\n%s\n", roff(strings.Join(related, ", ")))
	return b.String()
}

// manWidth is the width of the text on a terminal of 80 columns, which man indents.
const manWidth = 72

// roff escapes the characters that have a meaning in man(7): a backslash, and a dot or an
// apostrophe at the start of a line. Hyphens become minus signs, so that examples can be copied.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`).Replace(text)
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}
