package benchcmd

import (
	"testing"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
)

// Problems of the broker have precedence over problems of the measurement in the exit code.
func TestExitCodesOfResults(t *testing.T) {
	sound := bench.Verdict{Sent: 1, Consumed: 1}
	for _, c := range []struct {
		name           string
		allowDisturbed bool
		result         bench.Result
		want           int
	}{
		{"sound", false, bench.Result{Verdict: sound}, cli.ExitOK},
		{"lost and invalid", false, bench.Result{Verdict: bench.Verdict{Sent: 1, Lost: 1}, Invalid: []string{"slip"}}, cli.ExitUnhealthy},
		{"invalid", true, bench.Result{Verdict: sound, Invalid: []string{"slip"}}, cli.ExitUnsound},
		{"disturbed", false, bench.Result{Verdict: sound, Disturbed: []string{"steal"}}, cli.ExitUnsound},
		{"disturbed, which was allowed", true, bench.Result{Verdict: sound, Disturbed: []string{"steal"}}, cli.ExitOK},
		{"late on a disturbed machine", false, bench.Result{Verdict: sound, Invalid: []string{"slip"}, Disturbed: []string{"steal"}}, cli.ExitUnsound},
		{"late on a disturbed machine, which was allowed", true, bench.Result{Verdict: sound, Invalid: []string{"slip"}, Disturbed: []string{"steal"}}, cli.ExitOK},
		{"wrong clocks on a disturbed machine", true, bench.Result{Verdict: sound, ClocksDiffer: true, Invalid: []string{"early"}, Disturbed: []string{"steal"}}, cli.ExitUnsound},
		{"saturated", false, bench.Result{Verdict: sound, Saturated: true}, cli.ExitOK},
	} {
		flags := resultFlags{allowDisturbed: c.allowDisturbed}
		got := cli.ExitOK
		if err := flags.judge([]*bench.Result{&c.result}); err != nil {
			got = cli.Explain(err).Exit
		}
		if got != c.want {
			t.Errorf("%s: exit code %d, want %d", c.name, got, c.want)
		}
	}
}
