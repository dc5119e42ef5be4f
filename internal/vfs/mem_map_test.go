package vfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
)

func TestALargeMappingOfMemTakesNoHeap(t *testing.T) {
	m := NewMem()
	f, err := m.OpenFile("/f", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("abc"), 0); err != nil {
		t.Fatal(err)
	}
	const size = 64 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p, err := f.Map(size, MapOptions{Write: true})
	if err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated >= size {
		t.Errorf("%d bytes were allocated", allocated)
	}
	p.Bytes()[1] = 'x'
	if err := errors.Join(p.Unmap(), f.Close()); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if got := contentOf(t, m, "/f"); got != "axc" {
		t.Errorf("the file has %q", got)
	}
}

// Bytes that were cut do not return when the file grows, however they got there.
func TestAFileOfMemGrowsByZeros(t *testing.T) {
	for _, how := range []string{"write", "mapping", "kill", "power cut"} {
		m := NewMem()
		f, err := m.OpenFile("/f", os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		ones := bytes.Repeat([]byte{1}, 100)
		if err := f.Allocate(0, 200); err != nil {
			t.Fatal(err)
		}
		if how == "mapping" {
			p, err := f.Map(200, MapOptions{Write: true})
			if err != nil {
				t.Fatal(err)
			}
			copy(p.Bytes(), ones)
		} else if _, err := f.WriteAt(ones, 0); err != nil {
			t.Fatal(err)
		}
		if percent, crash := map[string]int{"kill": 100, "power cut": 0}[how]; crash {
			if err := m.SyncFS("/"); err != nil {
				t.Fatal(err)
			}
			m = m.CrashClone(rand.New(rand.NewPCG(1, 1)), percent)
			if f, err = m.OpenFile("/f", os.O_RDWR, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(f.Truncate(10), f.Truncate(200)); err != nil {
			t.Fatal(err)
		}
		if got := contentOf(t, m, "/f"); got != string(ones[:10])+string(make([]byte, 190)) {
			t.Errorf("%s: %q", how, got)
		}
	}
}
