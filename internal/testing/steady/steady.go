// Package steady turns automatic demotions off by default, in the test that imports it and in its child
// processes. On a busy host a node is often late, and most tests expect whole ISRs and fixed leaders.
// A test of demotions sets millrace.demotion.enable=true.
package steady

import (
	"os"

	"github.com/millrace/millrace/internal/config"
)

func init() {
	_ = os.Setenv(config.SteadyVariable, "1") // the name is valid
}
