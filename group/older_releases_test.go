package group

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/wire"
)

// offsetsOfOlderReleases returns the offsets of the group "g" that a release finds which knows only
// classic groups. Such a release removes a group with all its offsets at its tombstone.
func offsetsOfOlderReleases(t *testing.T, log []Record) string {
	s := New(Options{})
	for _, r := range log {
		k, _, _ := decodeKey(r.Key)
		switch {
		case r.Key != nil && !k.offset && k.recordType != groupKey:
		case k.recordType == groupKey && r.Value == nil && s.groups[k.group] != nil:
			s.drop(s.groups[k.group])
		default:
			if err := replay(s, r); err != nil {
				t.Fatal(err)
			}
		}
	}
	return offsetsIn(s)
}

func offsetsIn(s *Shard) (text string) {
	if g := s.groups["g"]; g != nil {
		for _, p := range slices.Sorted(maps.Keys(g.offsets["t"])) {
			text += fmt.Sprintf("%d=%d ", p, g.offsets["t"][p].offset)
		}
	}
	return text
}

func TestOlderReleasesFindTheOffsetsOfAGroupThatChangedItsKind(t *testing.T) {
	const commit, upgrade = "commit g - -1 t-0:10 t-1:11", "beat g a 0 topics=t"
	for _, c := range []struct {
		name, want string
		lines      []string
	}{
		{"empty", "0=10 1=11 ", []string{commit, upgrade}},
		{"with members", "0=10 1=11 ", []string{commit, "join g old range:t", "advance 1", "sync g c-1 1 c-1:@t-0", upgrade}},
		{"there and back twice", "0=10 1=11 ", []string{commit, upgrade, "beat g a -1", "join g range:t", upgrade}},
		{"to streams", "0=10 1=11 ", []string{commit, "streams"}},
		{"a transaction commits", "0=20 1=11 ", []string{commit, "txn-commit 7/0 g - -1 t-0:20", upgrade, "end 7 commit"}},
		{"a transaction aborts", "0=10 1=11 ", []string{commit, "txn-commit 7/0 g - -1 t-0:20", upgrade, "reload", "end 7 abort"}},
		{"two transactions", "0=30 1=11 ", []string{commit, "txn-commit 7/0 g - -1 t-0:20", "txn-commit 8/0 g - -1 t-0:30", upgrade, "end 7 commit", "end 8 commit"}},
		{"changed without the repetition", "0=10 1=11 ", []string{commit, "tombstone", "reload", upgrade}},
	} {
		t.Run(c.name, func(t *testing.T) {
			tr := &tracer{t: t}
			for _, line := range append([]string{"options delay=-1", "topic t 2"}, c.lines...) {
				switch line {
				case "streams":
					if _, refusal := open[*streamsGroup](tr.shard, "g", Streams, true, 0); refusal.Code != wire.None {
						t.Fatal(refusal)
					}
				case "tombstone":
					tr.shard.classic("g").emitTombstones()
					tr.shard.groups["g"].becomeKind(Consumer).writeEpoch(firstEpoch, 0)
				default:
					tr.line(parseWords(line))
				}
				tr.flush()
			}
			records := len(tr.log)
			tr.line(parseWords("reload"))
			tr.flush()
			if offsetsIn(tr.shard) != c.want || len(tr.log) != records {
				t.Errorf("a replay finds %q, want %q, and writes %v", offsetsIn(tr.shard), c.want, tr.log[records:])
			}
			if got := offsetsOfOlderReleases(t, tr.log); got != c.want {
				t.Errorf("an older release finds %q, want %q", got, c.want)
			}
		})
	}
}
