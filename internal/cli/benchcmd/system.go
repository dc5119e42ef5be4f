//go:build linux && !386 && !arm

package benchcmd

import "github.com/spf13/cobra"

// linuxCommands returns the benchmarks that start brokers of their own.
func linuxCommands() []*cobra.Command {
	return []*cobra.Command{newSuite(), newGate(), newFloor(), newFloorServer()}
}
