package main

import (
	"strings"
	"testing"
)

func TestLedgerIsChecked(t *testing.T) {
	for name, test := range map[string]struct {
		written, copied map[int32][]string // nil: as written
		want            string
	}{
		"all is there":                 {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2"}}, nil, ""},
		"an unknown one is there":      {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2", "a/3/2"}, 2: {"a/3/2"}}, nil, ""},
		"half of an unknown one":       {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2", "a/3/2"}}, nil, "torn: a/3/2"},
		"half of a committed one":      {map[int32][]string{0: {"a/0/2", "a/2/1"}}, nil, "torn: a/0/2"},
		"nothing of a committed one":   {map[int32][]string{0: {"a/0/2"}, 1: {"a/0/2"}}, nil, "lost: a/2/1"},
		"an aborted one":               {map[int32][]string{0: {"a/0/2", "a/1/1", "a/2/1"}, 1: {"a/0/2"}}, nil, "aborted: a/1/1"},
		"one twice":                    {map[int32][]string{0: {"a/0/2", "a/0/2", "a/2/1"}, 1: {"a/0/2"}}, nil, "duplicated: a/0/2"},
		"one after a later one":        {map[int32][]string{0: {"a/2/1", "a/0/2"}, 1: {"a/0/2"}}, nil, "reordered: a/0/2"},
		"one in a partition of others": {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2"}, 5: {"a/0/2"}}, nil, "invented: partition 5"},
		"one of nobody":                {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2", "b/0/1"}}, nil, "invented: partition 1"},
		"a copy that misses one":       {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2"}}, map[int32][]string{0: {"a/0/2"}, 1: {"a/0/2"}}, "copied: partition 0: record 1 of 2 and of 1"},
		"a copy with one twice":        {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2"}}, map[int32][]string{0: {"a/0/2", "a/0/2", "a/2/1"}, 1: {"a/0/2"}}, "copied: partition 0: record 1"},
		"a copy in another order":      {map[int32][]string{0: {"a/0/2", "a/2/1"}, 1: {"a/0/2"}}, map[int32][]string{0: {"a/2/1", "a/0/2"}, 1: {"a/0/2"}}, "copied: partition 0: record 0"},
	} {
		t.Run(name, func(t *testing.T) {
			done := []*transaction{{"a", 0, []int32{0, 1}, didCommit}, {"a", 1, []int32{0}, didAbort}, {"a", 2, []int32{0}, didCommit}, {"a", 3, []int32{1, 2}, unknown}}
			if test.copied == nil {
				test.copied = test.written
			}
			found := checkLedger(done, test.written, test.copied)
			if (test.want == "" && len(found) > 0) || (test.want != "" && (len(found) != 1 || !strings.HasPrefix(found[0], test.want))) {
				t.Errorf("found %q, want %q", found, test.want)
			}
		})
	}
}
