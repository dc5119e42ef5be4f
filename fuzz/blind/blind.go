// Package blind runs a fuzz target on many random inputs in one process. Unlike go test -fuzz it
// does not measure the code that an input reaches, but it is about ten times as fast. Its seeds can
// include the inputs that go test -fuzz has found interesting.
package blind

import (
	"crypto/sha256"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/fuzz/input"
)

var (
	executions = flag.Int("executions", 200, "random inputs for each fuzz target after its seeds; the same number gives the same inputs")
	corpus     = flag.String("corpus", "", "directory with more seeds, such as $(go env GOCACHE)/fuzz, where go test -fuzz stores them")
	only       = flag.String("input", "", "run only the input in this file")
	export     = flag.String("export", "", "directory that gets the bytes of each seed, for libFuzzer")
)

// Fuzz replaces f.Fuzz. The first parameter of target is an interface that *testing.T and
// *testing.F both implement. If go test does not fuzz, Fuzz also runs the target on -executions
// inputs, which are random changes of the seeds.
func Fuzz(f *testing.F, target any) {
	f.Helper()
	run := reflect.ValueOf(target)
	in := []reflect.Type{reflect.TypeFor[*testing.T]()}
	for i := 1; i < run.Type().NumIn(); i++ {
		in = append(in, run.Type().In(i))
	}
	if *only != "" {
		runFile(f, run, in[1:])
	}
	fuzzing := flag.Lookup("test.fuzz").Value.String() != ""
	var m generator
	f.Fuzz(reflect.MakeFunc(reflect.FuncOf(in, nil, false), func(values []reflect.Value) []reflect.Value {
		if !fuzzing {
			m.add(values[1:])
		}
		return run.Call(values)
	}).Interface())
	if fuzzing || f.Failed() {
		return
	}
	if *corpus != "" {
		m.read(f, *corpus, in[1:])
	}
	if *export != "" {
		exportSeeds(f, m.pool)
	}
	if len(m.seeds) == 0 {
		return // -run has selected none of the seeds
	}

	n, ended := 0, false
	defer func() { // a failed target ends the test or panics
		if ended {
			return
		}
		text := input.Append(nil, m.input(n))
		sum := sha256.Sum256(text)
		file := filepath.Join("testdata", "fuzz", f.Name(), hex.EncodeToString(sum[:8]))
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			f.Error(err)
		}
		if err := os.WriteFile(file, text, 0o644); err != nil {
			f.Error(err)
		}
		f.Errorf("execution %d: its input is in %s", n, file)
	}()
	began := cpuTime()
	for ; n < *executions && !f.Failed(); n++ {
		values := []reflect.Value{reflect.ValueOf(f)}
		for _, v := range m.input(n) {
			values = append(values, reflect.ValueOf(v))
		}
		run.Call(values)
	}
	ended = !f.Failed()
	took := cpuTime() - began
	f.Logf("%d executions from %d seeds in %v of CPU: %.0f a second", n, len(m.seeds), took.Round(time.Millisecond), float64(n)/took.Seconds())
}

// exportSeeds writes each seed to a file of its own, below the directory of the flag -export.
func exportSeeds(f *testing.F, seeds [][]byte) {
	dir := filepath.Join(*export, f.Name())
	err := os.MkdirAll(dir, 0o755)
	for i := 0; i < len(seeds) && err == nil; i++ {
		err = os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), seeds[i], 0o644)
	}
	if err != nil {
		f.Fatal(err)
	}
}

// runFile runs a target on the file of the flag -input, and ends the test. Package checkout reads the
// two lines that it prints.
func runFile(f *testing.F, run reflect.Value, types []reflect.Type) {
	text, err := os.ReadFile(*only)
	if err != nil {
		f.Fatal(err)
	}
	parsed, err := input.Parse(string(text), types)
	if err != nil {
		f.Fatal("the file is not an input of this target: ", err)
	}
	values := []reflect.Value{reflect.ValueOf(f)}
	for _, v := range parsed {
		values = append(values, reflect.ValueOf(v))
	}
	fmt.Println("the input runs")
	run.Call(values)
	if f.Failed() {
		f.FailNow()
	}
	fmt.Println("the input has passed")
	f.SkipNow()
}

func cpuTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
