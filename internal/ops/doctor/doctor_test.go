//go:build linux && !386 && !arm

package doctor

import (
	"strings"
	"testing"
	"time"
)

func TestDoctorJudgesTheHost(t *testing.T) {
	for _, c := range []struct {
		what string
		got  Check
		want Status
	}{
		{"open files, many", openFilesCheck(1<<20, ""), OK},
		{"open files, some", openFilesCheck(20000, ""), Warn},
		{"open files, few", openFilesCheck(1024, ""), Fail},
		{"maps, many", mapCountCheck("1048576", 10), OK},
		{"maps, Linux's default", mapCountCheck("65530", 0), Warn},
		{"maps, used up", mapCountCheck("65530", 65000), Fail},
		{"maps, unknown", mapCountCheck("", 0), Skip},
		{"huge pages, always", hugePages("[always] madvise never"), Warn},
		{"huge pages, madvise", hugePages("always [madvise] never"), OK},
		{"huge pages, none", hugePages(""), Skip},
		{"swap, none", swappiness("60", "Filename Type Size Used Priority"), OK},
		{"swap, eager", swappiness("60", "Filename Type Size Used Priority\n/swap file 1 0 -2"), Warn},
		{"swap, reluctant", swappiness("1", "Filename Type Size Used Priority\n/swap file 1 0 -2"), OK},
		{"clock", clockCheck(false), OK},
		{"clock, free", clockCheck(true), Warn},
		{"ext4", fileSystemCheck(0xef53), OK},
		{"xfs", fileSystemCheck(0x58465342), OK},
		{"tmpfs", fileSystemCheck(0x01021994), Warn},
		{"nfs", fileSystemCheck(0x6969), Warn},
		{"some file system", fileSystemCheck(1), Skip},
		{"space", freeSpace(100<<30, 50<<30), OK},
		{"space, little", freeSpace(100<<30, 10<<30), Warn},
		{"space, none", freeSpace(100<<30, 1<<29), Fail},
		{"space, 4 %", freeSpace(100<<30, 4<<30), Fail},
		{"space, 4 % of a volume of which a broker keeps less free", freeSpace(1000<<30, 40<<30), Warn},
		{"space, half of a small volume", freeSpace(1<<30, 1<<29), Warn},
		{"inodes", freeFiles(1000, 500), OK},
		{"inodes, none", freeFiles(1000, 1), Fail},
		{"inodes, not limited", freeFiles(0, 0), OK},
	} {
		if c.got.Status != c.want || (c.got.Fix == "") == (c.want == Fail || c.want == Warn) || (c.got.Found == "" && c.what[:4] != "open") {
			t.Errorf("%s: %+v, want %s", c.what, c.got, c.want)
		}
	}
	if n, ok := openFilesOf("Limit                     Soft Limit           Hard Limit           Units     \nMax open files            1024                 524288               files     \n"); !ok || n != 1024 {
		t.Errorf("limits: %d, %v", n, ok)
	}
}

func TestDoctorComparesClocks(t *testing.T) {
	begin := time.UnixMilli(1_000_000)
	for _, c := range []struct {
		told time.Time
		took time.Duration
		want Status
	}{
		{begin.Add(time.Millisecond), 2 * time.Millisecond, OK},
		// The duration of the request explains the difference.
		{begin.Add(400 * time.Millisecond), time.Second, OK},
		{begin.Add(2 * time.Second), 2 * time.Millisecond, Warn},
		{begin.Add(-time.Minute), 2 * time.Millisecond, Fail},
		{begin.Add(time.Hour), time.Second, Fail},
	} {
		if got := skew("clock", c.told, begin, c.took); got.Status != c.want {
			t.Errorf("%v after %v: %+v, want %s", c.told.Sub(begin), c.took, got, c.want)
		}
	}
}

func TestDoctorWarnsOfGroupsThatNobodyReadsFor(t *testing.T) {
	before := map[string]int64{"a": 1, "b": 2, "c": 3}
	got := grown(before, map[string]int64{"a": 1501, "b": 2}, time.Second) // c has members now
	if want := "no members, and the lag grew within 1s: a by 1,500 to 1,501"; got.Status != Warn || got.Found != want || got.Fix == "" {
		t.Errorf("%+v, want %q", got, want)
	}
	if got := grown(before, map[string]int64{"b": 1}, time.Second); got.Status != OK || !strings.Contains(got.Found, "constant lag and no members: b") {
		t.Errorf("%+v", got)
	}
	if got := grown(before, nil, time.Second); got.Status != OK || got.Found != "every group with a lag has members" {
		t.Errorf("%+v", got)
	}
}
