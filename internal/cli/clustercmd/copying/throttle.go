package copying

import (
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/ops/throttle"
)

// Throttle is the value of --throttle.
type Throttle struct{ throttle.Request }

// AddTo adds the flag to a command.
func (f *Throttle) AddTo(c *cobra.Command, help string) {
	c.Flags().Var(f, "throttle", help)
	cli.CompleteNoFiles(c, "throttle")
}

// Type, String and Set make a Throttle a pflag.Value.
func (*Throttle) Type() string { return "rate" }

func (f *Throttle) String() string {
	if !f.Given {
		return ""
	}
	return strconv.FormatInt(f.Rate, 10)
}

func (f *Throttle) Set(text string) (err error) {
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
