package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NewHelp returns the command help.
func NewHelp() *cobra.Command {
	return &cobra.Command{
		Use:    "help [COMMAND]",
		Short:  "Show the help of a command",
		Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			command, rest, err := c.Root().Find(args)
			if err == nil {
				err = SubcommandsOnly(command, rest)
			}
			if err != nil {
				return Usage(c.Root(), err)
			}
			return command.Help()
		},
	}
}

// commandGroups is the order of the commands in the help of the program.
var commandGroups = []struct {
	title string
	names []string
}{
	{"Run a broker, send and read records", []string{"server", "demo", "produce", "consume"}},
	{"Show and change a cluster", []string{"topic", "group", "txn", "schema", "user", "acl", "quota", "config", "cluster", "link",
		"bucket", "backup", "restore"}},
	{"Find and repair problems", []string{"top", "telemetry", "doctor", "healthcheck", "log"}},
	{"Measure and test", []string{"bench", "sim", "fuzz"}},
}

// PrintHelp prints the help of a command, which begins with the examples. It does not use a
// template of cobra: text/template calls methods by name, so the linker would keep all exported
// methods, a quarter of the binary.
func PrintHelp(c *cobra.Command, _ []string) { c.Print(HelpText(c, TerminalWidth(os.Stdout))) }

// HelpText returns the help of a command for a terminal of this width, or unwrapped for width 0.
func HelpText(c *cobra.Command, width int) string {
	var b strings.Builder
	if c.Short != "" {
		b.WriteString(c.Short + "\n\n")
	}
	if c.HasExample() {
		b.WriteString(foldExamples(c.Example, width) + "\n\n")
	}
	use := c.UseLine()
	if c.HasAvailableSubCommands() {
		use = c.CommandPath() + " COMMAND"
	}
	b.WriteString("Usage:\n" + foldUsage("  "+use, width) + "\n")
	if c.Long != "" {
		b.WriteString("\n" + strings.TrimRight(c.Long, " \n") + "\n")
	}
	writeCommands(&b, c)
	if c.HasAvailableLocalFlags() {
		b.WriteString("\n" + strings.TrimRight(flagUsages(c.LocalFlags()), " \n") + "\n")
	}
	if c.HasAvailableSubCommands() {
		b.WriteString("\n" + c.CommandPath() + " COMMAND --help shows the details of a command.\n")
	}
	return fold(b.String(), width)
}

// writeCommands lists the sub-commands, those of the program in groups.
func writeCommands(b *strings.Builder, c *cobra.Command) {
	list := func(title string, wanted func(name string) bool) {
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() && wanted(sub.Name()) {
				if title != "" {
					fmt.Fprintf(b, "\n%s:\n", title)
					title = ""
				}
				fmt.Fprintf(b, "  %-*s  %s\n", sub.NamePadding(), sub.Name(), sub.Short)
			}
		}
	}
	if c.HasParent() {
		list("Commands", func(string) bool { return true })
		return
	}
	grouped := map[string]bool{}
	for _, g := range commandGroups {
		title := g.title
		for _, name := range g.names {
			grouped[name] = true
			list(title, func(sub string) bool { return sub == name })
			title = ""
		}
	}
	list("Other commands", func(name string) bool { return !grouped[name] })
}

const FlagGroupAnnotation = "group" // annotation of a flag: the name of its group

// BeginFlagGroup begins a group of flags in the help of a command. end adds all flags to it that
// were defined since.
func BeginFlagGroup(c *cobra.Command, name string) (end func()) {
	c.Flags().SortFlags = false // keeps the order of definition, with the most used flags first
	before := map[string]bool{}
	c.Flags().VisitAll(func(f *pflag.Flag) { before[f.Name] = true })
	return func() {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !before[f.Name] {
				f.Annotations = map[string][]string{FlagGroupAnnotation: {name}}
			}
		})
	}
}

// helpWidth is the width at which help texts of grouped flags are wrapped.
const helpWidth = 132

// flagUsages returns the help of the flags, group by group in the order of definition. Flags
// without a group come last.
func flagUsages(flags *pflag.FlagSet) (text string) {
	groups := map[string]*pflag.FlagSet{}
	var order []string
	flags.VisitAll(func(f *pflag.Flag) {
		name := ""
		if g := f.Annotations[FlagGroupAnnotation]; len(g) > 0 {
			name = g[0]
		}
		if groups[name] == nil {
			groups[name] = pflag.NewFlagSet(name, pflag.ContinueOnError)
			groups[name].SortFlags = flags.SortFlags
			if name != "" {
				order = append(order, name)
			}
		}
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = struct{ pflag.Value }{f.Value} // without IsBoolFlag, pflag appends no "[=true|false]"
		}
		groups[name].AddFlag(&shown)
	})
	// The flags of the command itself come before those for TLS and the login, which many commands
	// have.
	order = slices.DeleteFunc(order, func(name string) bool { return name == SecurityFlagGroup })
	for _, name := range order {
		text += name + ":\n" + groups[name].FlagUsagesWrapped(helpWidth) + "\n"
	}
	rest := groups[""]
	if len(order) == 0 {
		text = "Flags:\n" + rest.FlagUsages()
	} else if rest != nil {
		text += "Other flags:\n" + rest.FlagUsages()
	}
	if security := groups[SecurityFlagGroup]; security != nil {
		text += "\n" + SecurityFlagGroup + ":\n" + security.FlagUsagesWrapped(helpWidth)
	}
	return text
}

// SecurityFlagGroup is the title of the flags for TLS and SASL in a help text.
const SecurityFlagGroup = "TLS and login"
