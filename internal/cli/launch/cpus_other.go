//go:build !linux || 386 || arm

package launch

import "github.com/millrace/millrace/internal/cli"

// ParseCPUs accepts only the empty list, because processors are chosen only on 64-bit Linux.
func ParseCPUs(text string) ([]int, error) {
	if text == "" {
		return nil, nil
	}
	return nil, cli.NeedsLinux("the choice of processors")
}

// Pin does nothing on this system.
func Pin(int, []int) (undo func(), err error) { return func() {}, nil }

// PinSelf does nothing on this system.
func PinSelf([]int) error { return nil }

// onCPUs fails, because its only caller starts a temporary broker.
func onCPUs([]int, func() error) error { return cli.NeedsLinux("a temporary broker") }
