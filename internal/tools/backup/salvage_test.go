package backup

import (
	"fmt"
	"math"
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

func TestUploadsThatContradictTheChain(t *testing.T) {
	// Each upload is BASE-END@FIRST-MAX, with its timestamps.
	for uploads, want := range map[string]string{
		"0-10@1-5 0-10@1-5 10-20@6-9":            "",
		"0-10@1-5 0-15@1-7 10-20@6-9 5-18@3-8":   "",
		"0-10@1-5 10-20@6-9 10-0@0-0":            "",
		"0-10@1-5 10-20@6-9 10-20@16-19":         "mix both histories",
		"0-10@1-5 10-20@6-9 0-15@1-17":           "mix both histories",
		"0-10@1-15 0-12@1-6 10-20@16-19":         "mix both histories",
		"0-15@1-5 10-20@4-9":                     "no later segment begins at its end",
		"0-10@1-5 10-0@0-0 20-30@8-9 30-40@9-10": "",
	} {
		p := &foundPartition{segments: map[string]*foundSegment{}}
		for i, upload := range strings.Fields(uploads) {
			s := &foundSegment{folder: fmt.Sprint(i), RemoteSegment: meta.RemoteSegment{Name: uint64(i + 1)}}
			_, err := fmt.Sscanf(upload, "%d-%d@%d-%d", &s.Base, &s.End, &s.FirstTimestamp, &s.MaxTimestamp)
			must(t, err)
			p.segments[s.folder] = s
		}
		got := strings.Join(p.gapsOf("t-0", p.chain()), "\n")
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s gives %q, want %q", uploads, got, want)
		}
	}
}

func TestARestoreFromSegmentsNamesDamagedObjects(t *testing.T) {
	t.Parallel()
	b := newOwnBucket(t)
	n := b.serve(t.TempDir())
	n.createTiered("t")
	n.fill("t", 4)
	n.awaitTiered("t", 6)
	n.broker.Kill()
	for name, want := range map[string]string{
		b.segment(0)[1]: "possibly records of t-0 from offset 0 on",
		b.segment(2)[1]: "from offset 2 to 3: the index in",
		b.segment(4)[1]: "possibly records of t-0 from offset 4 on",
		b.segment(4)[0]: "from offset 4 to 5: the last part in",
	} {
		data, err := b.Get(t.Context(), name, nil, math.MaxInt)
		must(t, err)
		data[40] ^= 1
		must(t, b.Put(t.Context(), name, data))
		r, err := b.restoreWith(RestoreOptions{Bucket: b.of(""), FromSegments: true})
		must(t, err)
		if !strings.Contains(fmt.Sprint(r.Backup.Lacks), want) {
			t.Errorf("with damage in %s the restore lacks %q", name, r.Backup.Lacks)
		}
		data[40] ^= 1
		must(t, b.Put(t.Context(), name, data))
	}
}
