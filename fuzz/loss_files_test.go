package fuzz

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
)

func FuzzManifestFile(f *testing.F) {
	f.Add([]byte("version: 0\nstart: 0 true\n"), int64(0))
	f.Add([]byte("version: 0\nstart: 3 false\nsegment: 2 5 400 false\nsegment: 5 6 61 true\nsegment: 8 9 0 false\npending: 5 12 -1 false\n"), int64(5))
	blind.Fuzz(f, ManifestFile)
}

func FuzzLossFile(f *testing.F) {
	f.Add(fmt.Appendf(nil, "version: 0\nlost: \"t-0\" %[1]s 3 9\nlost: \"t-0\" %[1]s 12 -1\nstart: \"a b-1\" %[1]s 7\n", engineTopicID))
	f.Add(fmt.Appendf(nil, "version: 0\nlost: \"t-0\" %[1]s 0 5\nlost: \"t-1\" %[1]s 2 4\nstart: \"t-0\" %[1]s 7\n", engineTopicID))
	blind.Fuzz(f, LossFile)
}

func FuzzRepairCommit(f *testing.F) {
	f.Add([]byte("0.index\n0.log\n"))
	f.Add([]byte("../outside\r\n/data/outside\r\n"))
	f.Add([]byte("0.log.repaired.tmp\nmillrace-repair\n"))
	blind.Fuzz(f, RepairCommit)
}
