// Package cli has what all commands share: exit codes, errors, output, help and completion. Results
// go to stdout, everything else to stderr. Each family of commands is a package below this one,
// with a name that ends in cmd. These packages do not import each other.
package cli

import (
	"errors"
	"fmt"
	"math/big"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/base/text"
)

// RequireArgs turns errors about arguments into usage errors, in a command and all its
// sub-commands.
func RequireArgs(c *cobra.Command) {
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			if err := check(c, args); err != nil {
				return Usage(c, err)
			}
			return nil
		}
	}
	c.DisableFlagsInUseLine = true
	for _, sub := range c.Commands() {
		RequireArgs(sub)
	}
}

// FlagError turns an error about a flag into a usage error, with the most similar flag as a hint.
func FlagError(c *cobra.Command, err error) error {
	if c.HasSubCommands() && c.ValidateArgs(c.Flags().Args()) != nil { // backup also takes a directory
		if err := SubcommandsOnly(c, c.Flags().Args()); err != nil {
			return err // an unknown command also has unknown flags
		}
	}
	f := Usage(c, err)
	f.Message = regexp.MustCompile(`strconv\.\w+: parsing ".*": `).ReplaceAllString(f.Message, "") // strconv's prefix helps no user
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		if _, isInteger := new(big.Int).SetString(invalid.GetValue(), 0); isInteger { // pflag reports an overflow as a syntax error
			f.Message = strings.Replace(f.Message, "must be an integer", "value out of range", 1)
		}
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && len(unknown.GetSpecifiedName()) > 1 {
		var names []string
		c.Flags().VisitAll(func(flag *pflag.Flag) { names = append(names, flag.Name) })
		if hint := KafkaHint(c.CommandPath(), unknown.GetSpecifiedName()); hint != "" {
			f.Hint = hint
		} else if near := text.Nearest(unknown.GetSpecifiedName(), names); near != "" {
			f.Hint = "did you mean --" + near + "? see " + c.CommandPath() + " --help"
		}
	}
	return f
}

// Family completes a command that only has sub-commands. Without arguments it prints its help.
func Family(c *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	c.Args = SubcommandsOnly
	c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	c.AddCommand(subcommands...)
	return c
}

// SubcommandsOnly is the Args of a command that only has sub-commands.
func SubcommandsOnly(c *cobra.Command, args []string) error {
	if len(args) == 0 || args[0] == "help" {
		return nil
	}
	f := Usage(c, fmt.Errorf("unknown command %q", strings.TrimSpace(strings.TrimPrefix(c.CommandPath(), "millrace")+" "+args[0])))
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	f.Hint = DidYouMean(args[0], names, f.Hint)
	if command, ok := kafkaProgram(args[0]); ok && !c.HasParent() {
		f.Hint = "write millrace " + command
	}
	return f
}

// FlagsFromEnvironment sets every flag without a value from the environment variable MILLRACE_<FLAG>.
func FlagsFromEnvironment(c *cobra.Command) error {
	var errs []error
	c.Flags().VisitAll(func(f *pflag.Flag) {
		name := "MILLRACE_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		// An empty variable counts as unset, because Compose and Kubernetes often pass them. An
		// unset selector would widen the command, so an empty one is refused. The exception is --match
		// of group delete, because without it that command deletes only the named groups.
		value, set := os.LookupEnv(name)
		needsNames := f.Name == "match" && strings.HasSuffix(c.CommandPath(), " group delete")
		if set && value == "" && !f.Changed && isSelector(c, f.Name) && !needsNames {
			errs = append(errs, fmt.Errorf("%s is empty; give it a value for --%s, or unset it", name, f.Name))
		}
		if value == "" || f.Changed || f.Name == "help" || f.Name == "version" {
			return
		}
		if f.Name == "port" && strings.HasPrefix(value, "tcp://") {
			// Kubernetes sets this variable in every pod if there is a service named millrace
			return
		}
		if f.Name == "brokers" && f.Value.Type() == "int" {
			return // the flag of demo is a number, and MILLRACE_BROKERS has addresses
		}
		if err := c.Flags().Set(f.Name, value); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	})
	if err := errors.Join(errs...); err != nil {
		return Usage(c, err)
	}
	return nil
}
