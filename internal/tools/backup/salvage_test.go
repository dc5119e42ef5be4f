package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/meta"
)

func TestTheChainOfFoundSegments(t *testing.T) {
	// Each upload is BASE-END, in the order of time. The end 0 means no index, and ! a missing part.
	for uploads, want := range map[string]string{
		"0-0":                    "",
		"5-10 10-20 20-0":        "5-10#1 10-20#2",
		"0-10 10-15 10-20 20-30": "0-10#1 10-20#3 20-30#4",
		"0-10 10-20 10-15 15-30": "0-10#1 10-15#3 15-30#4",
		"0-10 0-10":              "0-10#2",
		"0-10 0-10!":             "0-10#1",
		"0-10 10-20 5-20":        "0-10#1 10-20#2",
		"0-10 20-30 40-50":       "0-10#1 10-20#0 20-30#2 30-40#0 40-50#3",
		"0-10 10-0 20-30":        "0-10#1 10-20#2 20-30#3",
		"0-15 10-20":             "10-20#2",
	} {
		p := &foundPartition{segments: map[string]*foundSegment{}}
		for i, upload := range strings.Fields(uploads) {
			s := &foundSegment{RemoteSegment: meta.RemoteSegment{Name: uint64(i + 1), Bytes: 100}, listedBytes: 100, indexedAt: time.Unix(int64(i), 0)}
			_, err := fmt.Sscanf(upload, "%d-%d", &s.Base, &s.End)
			must(t, err)
			s.listedBytes -= int64(strings.Count(upload, "!"))
			p.segments[fmt.Sprint(i)] = s
		}
		var got []string
		for _, s := range p.chain() {
			got = append(got, fmt.Sprintf("%d-%d#%d", s.Base, s.End, s.Name))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s gives %v, want %s", uploads, got, want)
		}
	}
}
