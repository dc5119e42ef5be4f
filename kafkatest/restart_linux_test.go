package kafkatest_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/kafkatest"
)

// copyListeners duplicates the descriptors that listen on the addresses, until the test ends. A
// child process that another test starts has such copies between fork and exec.
func copyListeners(t *testing.T, addresses ...string) {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	var listeners []int
	for _, e := range entries {
		fd, _ := strconv.Atoi(e.Name())
		name, _ := unix.Getsockname(fd)
		at, ok := name.(*unix.SockaddrInet4)
		listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
		if ok && listens != 0 && at.Addr == [4]byte{127, 0, 0, 1} && slices.Contains(addresses, fmt.Sprint("127.0.0.1:", at.Port)) {
			listeners = append(listeners, fd)
		}
	}
	if len(listeners) != len(addresses) {
		t.Fatalf("%d sockets listen on %v", len(listeners), addresses)
	}
	for _, fd := range listeners {
		copied, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(copied) })
	}
}

func TestRestartWhileAChildProcessHasTheListeners(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t, kafkatest.Schemas())
	for _, restart := range []func(){func() { k.Restart() }, k.PowerCut} {
		copyListeners(t, k.Addr(), strings.TrimPrefix(k.SchemasURL(), "http://"))
		restart()
	}
	k.CreateTopic("orders", 1)
}
