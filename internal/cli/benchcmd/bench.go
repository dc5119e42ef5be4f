// Package benchcmd has the command bench, which measures brokers and compares the results.
package benchcmd

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/cli"
)

// New returns the command bench.
func New() *cobra.Command {
	c := cli.Family(&cobra.Command{
		Use:   "bench",
		Short: "Measure and compare brokers with Kafka's protocol, and verify every record",
		Long: `The first example starts a temporary broker and needs nothing else. To measure a running broker, add -b HOST:PORT. It can be
Millrace, Apache Kafka or another broker with Kafka's protocol.

With --rate, the latency of a record counts from its scheduled time, so it includes stalls of the broker. Every record is
verified. The result also has the resource usage of the broker and the other load on the machine. The exit code tells whether
the result is valid:

  0   valid
  3   records were lost, reordered or changed, or a limit was not met
  4   the load generator was the bottleneck, or the machine was disturbed

The generator was the bottleneck in one of these cases:

  delay      its p99 delay was above 1 ms and above 10 % of the produce latency
  CPU        one of its threads was busy for more than 95 % of the time
  rate       less than 99.5 % of the scheduled records were acknowledged, although more requests could have been in flight

The machine was disturbed if the hypervisor took more than 1 % of the CPU time, or other processes more than 5 %. It was also
disturbed if pauses of 10 ms (100 ms on a machine without idle CPU) took more than 0.2 % of the time.`,
		Example: `  millrace bench run --rate 10k/s --html report.html
  millrace bench max
  millrace bench ab kafka=127.0.0.1:9092 millrace=127.0.0.1:9192 --rate 10k/s
  millrace bench suite short`,
	}, newRun(), newMax(), newSweep(), newAB(), newMerge(), newCompare(), newReport())
	c.AddCommand(linuxCommands()...)
	return c
}

// asTyped returns the command line that repeats this command, with all flags that were set in any
// way.
func asTyped(c *cobra.Command, args []string) []string {
	line := append(strings.Fields(c.CommandPath()), args...)
	c.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			if f.Name == "metrics" {
				value = withoutLogin(value)
			}
			line = append(line, "--"+f.Name+"="+value)
		}
	})
	return line
}

// withoutLogin removes user and password from a URL, because results are passed on.
func withoutLogin(url string) string {
	scheme, rest, _ := strings.Cut(url, "://")
	if _, address, ok := strings.CutLast(rest, "@"); ok {
		return scheme + "://" + address
	}
	return url
}
