package throttle

import (
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/cli"
)

// Flag is the value of --throttle.
type Flag struct {
	Given bool
	Rate  int64 // bytes a second; 0 means no limit
}

// AddTo adds the flag to a command.
func (f *Flag) AddTo(c *cobra.Command, help string) {
	c.Flags().Var(f, "throttle", help)
	cli.CompleteNoFiles(c, "throttle")
}

// Type, String and Set make a Flag a pflag.Value.
func (*Flag) Type() string { return "rate" }

func (f *Flag) String() string {
	if !f.Given {
		return ""
	}
	return strconv.FormatInt(f.Rate, 10)
}

func (f *Flag) Set(text string) (err error) {
	f.Given, f.Rate = true, 0
	if text = strings.ToLower(text); text == "off" {
		return nil
	}
	// A smaller number is a forgotten unit, with which no move would end.
	if f.Rate, err = notation.ParseSize(strings.TrimSuffix(text, "/s")); err != nil || f.Rate < 1000 {
		return errors.New("expected off, or a rate of at least 1kB/s, such as 50MB/s or 1GiB/s")
	}
	return nil
}
