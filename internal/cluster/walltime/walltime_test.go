package walltime

import (
	"slices"
	"testing"
)

const (
	epoch = 1_800_000_000_000
	year  = 365 * MaxDowntime
	old   = -epoch // A node with this error responds without a time.
)

// judgeOf returns node 0 of a cluster of voters. errors has the errors of the clocks that have responded.
func judgeOf(voters int32, own int64, errors ...int64) *Judge {
	j := NewJudge(0, epoch+own, 0, Tolerance, Memory{})
	members := map[int32]bool{}
	for id := range voters {
		members[id] = true
	}
	j.SetMembers(members)
	for i, e := range errors {
		j.Note(int32(i+1), Reading{Wall: epoch + e}, 0)
	}
	return j
}

func TestVerdictAtTheStart(t *testing.T) {
	for _, c := range []struct {
		name       string
		voters     int32
		own        int64
		others     []int64
		want       State
		correction int64
	}{
		{"single node", 0, year, nil, Trusted, 0},
		{"no response", 3, 0, nil, Unknown, 0},
		{"majority", 3, 0, []int64{Tolerance}, Trusted, 0},
		{"one other is wrong", 3, 0, []int64{year, 0}, Trusted, 0},
		{"ahead", 3, year, []int64{0, 0}, Disagrees, -year},
		{"behind", 3, -year, []int64{0, 0}, Disagrees, year},
		{"two nodes", 2, 0, []int64{year}, Disagrees, 0},
		{"two of five are wrong", 5, year, []int64{year, 0}, Unknown, 0},
		{"older releases", 3, 0, []int64{old, old}, Trusted, 0},
		{"one older release", 3, year, []int64{old, 0}, Disagrees, 0},
	} {
		if v := judgeOf(c.voters, c.own, c.others...).Verdict(epoch+c.own, 0); v.State != c.want || v.Correction != c.correction {
			t.Errorf("%s: %+v", c.name, v)
		}
	}
	if v := judgeOf(3, 0, year, 0).Verdict(epoch, 0); !slices.Equal(v.Others, []Fault{{1, Disagrees, year}}) {
		t.Errorf("the majority reports %v", v.Others)
	}
}

func TestJumps(t *testing.T) {
	want := func(j *Judge, wrongBy, boot int64, state State, correction int64) {
		t.Helper()
		if v := j.Verdict(epoch+boot+wrongBy, boot); v.State != state || v.Correction != correction {
			t.Errorf("got %+v, want %s with the correction %d", v, state, correction)
		}
	}
	single := judgeOf(0, 0)
	want(single, 0, year, Trusted, 0) // The machine was suspended.
	want(single, year, year+1, Jumped, 0)
	want(single, 0, year+2, Trusted, 0)
	want(single, year, year+3, Jumped, 0)
	want(single, year, year+3+Hold, Trusted, 0)

	two := judgeOf(2, 0, 0)
	want(two, -year, 1, Disagrees, year)

	corrected := judgeOf(3, year, 0, 0)
	want(corrected, 0, 1, Trusted, 0)

	all := judgeOf(3, 0)
	all.Note(1, Reading{Wall: epoch + year, Jumped: true}, 0)
	want(all, year, 1, Jumped, 0)

	for downtime, state := range map[int64]State{MaxDowntime: Trusted, year: Jumped, -year: Jumped} {
		want(NewJudge(0, epoch+downtime, 0, Tolerance, Memory{TrustedAt: epoch}), downtime, 0, state, 0)
	}
}

func TestTheOnlyVoterWaitsForObservers(t *testing.T) {
	j := judgeOf(1, 0)
	j.SetMembers(map[int32]bool{0: true, 1: false, 2: false})
	for _, boot := range []int64{0, awaitObservers} {
		if v := j.Verdict(epoch+boot, boot); (v.State == Trusted) != (boot > 0) {
			t.Errorf("after %d ms: %+v", boot, v)
		}
	}
}

func TestRetentionCountsFromTheLastTrustedTime(t *testing.T) {
	const weekend = 3 * MaxDowntime
	after := func(downtime int64) *Judge {
		return NewJudge(0, epoch+downtime, 0, Tolerance, Memory{TrustedAt: epoch})
	}
	for _, c := range []struct {
		name                string
		judge               *Judge
		ahead, uptime, want int64
	}{
		{"after a weekend", after(weekend), weekend, 5, epoch + 5},
		{"an hour later", after(weekend), weekend, Hold, epoch + weekend + Hold},
		{"a jump forward", judgeOf(0, 0), year, 5, epoch + 5},
		{"a jump back", judgeOf(0, 0), -year, 5, epoch - year + 5},
		{"a jump beside older releases", judgeOf(3, 0, old, old), year, 5, epoch + 5},
		{"no other node has responded", judgeOf(3, year), 2 * year, 5, 0},
		{"the other nodes disagree", judgeOf(3, year, 0, 0), year, 5, 0},
	} {
		if v := c.judge.Verdict(epoch+c.ahead+c.uptime, c.uptime); v.RetentionTime != c.want {
			t.Errorf("%s: %+v, want the time %d", c.name, v, c.want)
		}
	}
}
