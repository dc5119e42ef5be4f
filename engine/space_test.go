package engine

import (
	"os"
	"testing"
)

// Producers are refused before a volume is full. A ballast file is then allocated, and removed when
// other programs have used the rest of the space.
func TestAVolumeIsNotFilledToTheLastByte(t *testing.T) {
	w := memWorld(t)
	const size = 8 << 20
	w.mem().SetCapacity(size)
	w.open()
	defer w.close()
	l := w.d.Log("t", testID, 0, Config{})
	f, err := w.fs.OpenFile("/others", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const kept = size / 20
	for _, x := range []struct {
		what    string
		free    int64 // free space without the ballast
		low     bool
		ballast bool
	}{
		{"room", size / 2, false, false},
		{"a little more than is kept", kept + 1000, false, false},
		{"a little less", kept - 1000, true, true},
		{"the same, ballast included", kept - 1000, true, true},
		{"nothing but the ballast", kept / ballastPart, true, false},
		{"what it was", kept / ballastPart, true, false},
		{"room", size / 2, false, false},
		{"nothing at once", kept / ballastPart, true, false},
		{"room", size / 2, false, false},
	} {
		have, err := f.Size()
		if err != nil {
			t.Fatal(err)
		}
		_, free, err := w.d.Space()
		if err != nil {
			t.Fatal(err)
		}
		if info, err := w.fs.Stat("/data/" + ballastName); err == nil {
			free += info.Size()
		}
		if err := f.Truncate(have + free - x.free); err != nil {
			t.Fatal(x.what, err)
		}
		if err := w.d.Tick(w.now); err != nil {
			t.Fatal(err)
		}
		_, err = w.fs.Stat("/data/" + ballastName)
		if low, held := l.NearlyFull(), !os.IsNotExist(err); low != x.low || held != x.ballast {
			t.Errorf("%s: nearly full %v, ballast %v, want %v, %v", x.what, low, held, x.low, x.ballast)
		}
	}
}
