package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/notation"
)

// Needs returns the Args of a command with these arguments. If the last name ends in ..., there can
// be several arguments. An argument in brackets is optional.
func Needs(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		for i, name := range names {
			if i >= len(args) && !strings.HasPrefix(name, "[") {
				return fmt.Errorf("%s is missing", strings.TrimSuffix(name, "..."))
			}
		}
		many := len(names) > 0 && strings.Contains(names[len(names)-1], "...")
		if len(args) > len(names) && !many {
			return fmt.Errorf("unexpected argument %q", args[len(names)])
		}
		if slices.Contains(args, "") {
			return fmt.Errorf("empty argument")
		}
		return nil
	}
}

// EmptyOrContains reports whether the list is empty or contains the word, in upper or lower case.
func EmptyOrContains(list []string, word string) bool {
	return len(list) == 0 || slices.ContainsFunc(list, func(one string) bool { return strings.EqualFold(one, word) })
}

// DistinctNames returns the names in their order, without repetitions.
func DistinctNames(names []string) []string {
	var all []string
	seen := map[string]bool{}
	for _, name := range names {
		if !seen[name] {
			seen[name] = true
			all = append(all, name)
		}
	}
	return all
}

// span is the value of a flag for a duration.
type span time.Duration

func (*span) Type() string     { return "duration" }
func (s *span) String() string { return time.Duration(*s).String() }

func (s *span) Set(text string) error {
	d, err := notation.ParseSpan(text)
	if err == nil {
		*s = span(d)
	}
	return err
}

// AddDuration adds a flag for a duration.
func AddDuration(c *cobra.Command, value *time.Duration, name string, usual time.Duration, help string) {
	*value = usual
	f := c.Flags().VarPF((*span)(value), name, "", help)
	if usual == 0 {
		f.DefValue = "0" // hides the default in the help
	}
}
