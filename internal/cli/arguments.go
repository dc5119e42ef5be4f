package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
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
		for _, arg := range args {
			if arg == "" {
				return fmt.Errorf("empty argument")
			}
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
	for _, name := range names {
		if !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}
