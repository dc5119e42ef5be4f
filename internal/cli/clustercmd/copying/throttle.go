package copying

import (
	"github.com/spf13/cobra"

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
