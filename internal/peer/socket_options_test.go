package peer

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestWhichPathsArePaced(t *testing.T) {
	for name, path := range map[string]struct {
		info unix.TCPInfo
		long bool
	}{
		"one data centre":          {unix.TCPInfo{Min_rtt: 200, Rtt: 900}, false},
		"delayed acknowledgements": {unix.TCPInfo{Min_rtt: 200, Rtt: 41_000}, false},
		"another region":           {unix.TCPInfo{Min_rtt: 8_000, Rtt: 8_500}, true},
		"a route that has changed": {unix.TCPInfo{Min_rtt: 200, Rtt: 80_000}, true},
	} {
		if isLongPath(&path.info) != path.long {
			t.Errorf("%s: pacing should be %v", name, path.long)
		}
	}
}
