package bench

import (
	"errors"
	"math/rand/v2"
	"strings"
)

// workload holds the parsed distributions of a Spec and a source of random numbers. One goroutine
// uses it.
type workload struct {
	sizes    *sizes
	keys     *keys
	arrivals *arrivals
	lines    []string // lines of Spec.PayloadFile
	line     int      // index of the next line
	data     []byte   // content of the file that Spec.Data names
	source   *rand.PCG
	random   *rand.Rand
}

// newWorkload parses the distributions and reads the files that they name. The same Spec and number
// give the same workload.
func newWorkload(s Spec, number int) (*workload, error) {
	w := &workload{}
	var errs [4]error
	if s.PayloadFile != "" {
		w.lines, w.sizes, errs[0] = readLines(s.PayloadFile)
	} else {
		w.sizes, errs[0] = parseSizes(s.Size)
	}
	if path, ok := strings.CutPrefix(s.Data, "file:"); ok {
		w.data, errs[3] = readValueFile("data", path)
	}
	w.keys, errs[1] = parseKeys(s.Keys)
	w.arrivals, errs[2] = parseArrivals(s.Arrivals)
	return w.numbered(s.Seed, number), errors.Join(errs[:]...)
}

// numbered returns a copy with the random source for a number. The copies share the distributions.
func (w *workload) numbered(seed uint64, number int) *workload {
	n := *w
	n.source = rand.NewPCG(seed, uint64(number))
	n.random = rand.New(n.source)
	return &n
}

// values returns a source of the contents of values.
func (w *workload) values(s Spec) *values {
	v := newValues(s.Data, s.Entropy, w.source)
	v.file = w.data
	return v
}
