package vfs

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMappingsStopAtTheirLimitAndReadersStopFirst(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	a := addressSpace{size: 1 << 40, maxCount: 128}
	mapUntilRefused := func(prot int) (n int) {
		for ; n < 1000; n++ {
			b, err := a.mapFile(int(f.Fd()), 1, prot, unix.MAP_SHARED, false)
			if err != nil {
				break
			}
			t.Cleanup(func() { _ = unix.Munmap(b) })
		}
		return n
	}
	if readers, writers := mapUntilRefused(unix.PROT_READ), mapUntilRefused(unix.PROT_WRITE); readers != 126 || writers != 2 {
		t.Errorf("%d mappings for reading, then %d for writing", readers, writers)
	}
	a.release(1)
	if n := mapUntilRefused(unix.PROT_WRITE); n != 1 {
		t.Errorf("%d mappings after one was released", n)
	}
}
