package main

import (
	"strings"
	"testing"
	"time"
)

// Two committed transactions, an aborted one and one without a report. Each case changes what the
// readers get.
func TestTallyIsChecked(t *testing.T) {
	first := origin{writer: 1, life: 7, number: 0, partitions: 0b11, commit: true}
	second := origin{writer: 1, life: 7, number: 1, partitions: 0b10, commit: true}
	aborted := origin{writer: 1, life: 7, number: 2, partitions: 0b1}
	failed := origin{writer: 1, life: 7, number: 3, partitions: 0b1, commit: true}
	silent := origin{writer: 1, life: 8, number: 0, partitions: 0b110, commit: true}
	type records map[int32][]origin
	good := records{0: {first}, 1: {first, second}}
	for name, test := range map[string]struct {
		read, copied records // nil: as read
		want         string
	}{
		"all is there":               {good, nil, ""},
		"the silent one, too":        {records{0: {first}, 1: {first, second, silent}, 2: {silent}}, nil, ""},
		"half of the silent one":     {records{0: {first}, 1: {first, second, silent}}, nil, "torn: 1/8/0"},
		"half of a committed one":    {records{1: {first, second}}, nil, "torn: 1/7/0"},
		"nothing of a committed one": {records{0: {first}, 1: {first}}, nil, "lost: 1/7/1"},
		"an aborted one":             {records{0: {first, aborted}, 1: {first, second}}, nil, "aborted: 1/7/2"},
		"one that failed":            {records{0: {first, failed}, 1: {first, second}}, nil, "aborted: 1/7/3"},
		"one twice":                  {records{0: {first}, 1: {first, second, second}}, records(good), "duplicated: 1/7/1"},
		"one after a later one":      {records{0: {first}, 1: {second, first}}, records(good), "reordered: 1/7/0"},
		"an old life after a new":    {records{0: {first}, 1: {silent, first, second}, 2: {silent}}, records{0: {first}, 1: {first, second, silent}, 2: {silent}}, "reordered: 1/7/0"},
		"another partition":          {records{0: {first, second}, 1: {first, second}}, records(good), "invented: partition 0"},
		"a copy that misses one":     {good, records{0: {first}, 1: {first}}, "copied: 1/7/1"},
		"a copy with one twice":      {good, records{0: {first, first}, 1: {first, second}}, "duplicated: 1/7/0"},
	} {
		t.Run(name, func(t *testing.T) {
			all := newTally(2)
			all.tell(report{origin: first, committed: true}, time.Now())
			all.tell(report{origin: second, committed: true}, time.Now())
			all.tell(report{origin: aborted}, time.Now())
			all.tell(report{origin: failed}, time.Now())
			if test.copied == nil {
				test.copied = test.read
			}
			for i, of := range []records{test.read, test.copied} {
				for p, origins := range of {
					for _, o := range origins {
						all.read(i == 1, p, o.append(nil))
					}
				}
			}
			found := all.check()
			if (test.want == "" && len(found) > 0) || (test.want != "" && (len(found) == 0 || !strings.HasPrefix(found[0], test.want))) {
				t.Errorf("found %q, want %q", found, test.want)
			}
		})
	}
}

func TestReportsAreRead(t *testing.T) {
	want := report{origin{writer: 3, life: 5 << 16, number: 9, partitions: 0b101, commit: true}, true, 1234 * time.Microsecond}
	if got, err := readReport(want.String()); err != nil || got != want {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
	if _, err := readReport("1 2 3"); err == nil {
		t.Error("half a report is accepted")
	}
}
