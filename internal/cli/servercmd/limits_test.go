//go:build linux && !386 && !arm

package servercmd

import (
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/millrace/millrace/internal/base/cgroup"
)

func TestTheRuntimeKeepsToTheControlGroup(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	for _, c := range []struct {
		processorsVariable, memoryVariable string
		processors                         int
		memory                             int64
	}{{"4", "off", 4, math.MaxInt64}, {"", "", 1, 3 << 30}} {
		t.Setenv("GOMAXPROCS", c.processorsVariable)
		t.Setenv("GOMEMLIMIT", c.memoryVariable)
		fitRuntime(cgroup.Limits{MemoryBytes: 4 << 30, CPUs: 0.5}, slog.New(slog.DiscardHandler))
		if processors, memory := runtime.GOMAXPROCS(0), debug.SetMemoryLimit(-1); processors != c.processors || memory != c.memory {
			t.Errorf("%+v: %d processors and %d bytes", c, processors, memory)
		}
	}
}
