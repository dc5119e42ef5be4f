//go:build !linux || 386 || arm

package benchcmd

import "github.com/spf13/cobra"

func linuxCommands() []*cobra.Command { return nil }
