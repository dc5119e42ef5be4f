package cli

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// Consent has the flags for confirmation. Every command that deletes data or offsets uses it. The
// rule is in ConsentHelp.
type Consent struct {
	Yes, DryRun bool
	command     *cobra.Command
}

// ConsentHelp is part of the help of these commands.
const ConsentHelp = `The command prints a plan first, and changes nothing until you confirm. On a terminal it asks. Elsewhere it ends with exit code 2,
so that a script notices. --yes confirms in advance. --dry-run only prints the plan and exits 0.`

// AddConsent adds the flags of a Consent to a command.
func AddConsent(c *cobra.Command) *Consent {
	k := &Consent{command: c}
	c.Flags().BoolVarP(&k.Yes, "yes", "y", false, "confirm in advance; do not ask")
	c.Flags().BoolVar(&k.DryRun, "dry-run", false, "only print the plan")
	return k
}

// Given reports whether the user has confirmed the plan. done is the past participle for messages,
// such as "deleted".
func (k *Consent) Given(output, done string) (bool, error) {
	switch {
	case k.DryRun:
		if output != "json" && output != "csv" {
			Tell("dry run: nothing was %s", done)
		}
		return false, nil
	case k.Yes:
		return true, nil
	case output != "json" && term.IsTerminal(int(os.Stdin.Fd())):
		fmt.Fprint(os.Stderr, "type yes to continue: ")
		lines := make(chan string, 1)
		go func() { // reading from a terminal cannot be interrupted
			line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
			lines <- line
		}()
		select {
		case line := <-lines:
			if strings.TrimSpace(line) == "yes" {
				return true, nil
			}
		case <-k.command.Context().Done():
			fmt.Fprintln(os.Stderr)
		}
		return false, NewFailure(ExitFailed, "not_confirmed", "nothing was "+done, "")
	}
	return false, NewFailure(ExitUsage, "confirmation_needed", "nothing was "+done, "confirm with --yes; --dry-run only prints the plan")
}
