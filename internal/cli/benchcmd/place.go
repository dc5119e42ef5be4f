package benchcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/launch"
)

// placeFlags are the flags for the processors of the broker and of the generator.
type placeFlags struct{ server, client string }

// place has the parsed lists of processors. nil means all processors.
type place struct{ server, client []int }

func addPlaceFlags(c *cobra.Command) *placeFlags {
	p := &placeFlags{}
	c.Flags().StringVar(&p.server, "server-cpus", "", "CPUs of a broker on this machine: 0, 0,2 or 0-3 (default: all)")
	c.Flags().StringVar(&p.client, "client-cpus", "", "CPUs of the load generator (default: all)")
	cli.CompleteNoFiles(c, "server-cpus", "client-cpus")
	return p
}

func (p *placeFlags) read(c *cobra.Command) (r place, err error) {
	if r.server, err = launch.ParseCPUs(p.server); err != nil {
		return r, cli.Usage(c, fmt.Errorf("--server-cpus %w", err))
	}
	if r.client, err = launch.ParseCPUs(p.client); err != nil {
		return r, cli.Usage(c, fmt.Errorf("--client-cpus %w", err))
	}
	return r, nil
}

// put restricts the processes of a broker to their processors until undo is called. undo must be
// called after an error, too.
func (p place) put(t *bench.Target) (undo func(), err error) {
	var undos []func()
	undo = func() {
		for _, u := range undos {
			u()
		}
	}
	if len(p.server) > 0 && len(t.Pids) == 0 {
		return undo, cli.NewFailure(cli.ExitUsage, "usage", "--server-cpus: found no process of the broker on this machine",
			"set one with --pid, if the command has this flag")
	}
	for _, pid := range t.Pids {
		u, err := launch.Pin(pid, p.server)
		undos = append(undos, u)
		if err != nil {
			return undo, fmt.Errorf("--server-cpus: %w", err)
		}
	}
	return undo, nil
}
