package meta

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/wire"
)

func upsertion(user string, mechanism int8, iterations int32) ScramUpsertion {
	return ScramUpsertion{User: user, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: bytes.Repeat([]byte{7}, sasl.Scram(mechanism).Size())}
}

func TestAlterScramCredentials(t *testing.T) {
	im := mustApply(t, cluster(t, 1), RaiseLevelAlone(Empty()))
	alter := func(deletions []ScramDeletion, upsertions ...ScramUpsertion) string {
		t.Helper()
		rs, results := AlterScramCredentials(im, deletions, upsertions, []byte("secret"))
		im = mustApply(t, im, rs)
		var b strings.Builder
		for _, r := range results {
			fmt.Fprintf(&b, "%s:%d ", r.User, r.Code)
		}
		return strings.TrimSpace(b.String())
	}
	long := strings.Repeat("x", maxScramText+1)
	noSalt, short := upsertion("a", 1, 4096), upsertion("a", 1, 4096)
	noSalt.Salt, short.SaltedPassword = nil, []byte{7}
	for _, c := range []struct {
		deletions  []ScramDeletion
		upsertions []ScramUpsertion
		want       string
	}{
		{nil, []ScramUpsertion{upsertion("bob", 2, 16384), upsertion("alice", 1, 4096)}, "bob:0 alice:0"},
		{nil, []ScramUpsertion{upsertion("alice", 2, 8192)}, "alice:0"},
		{nil, []ScramUpsertion{upsertion("carol", 1, 4096), upsertion("carol", 2, 4096)}, "carol:92"},
		{[]ScramDeletion{{"alice", 1}, {"alice", 2}}, nil, "alice:92"},
		{[]ScramDeletion{{"alice", 1}}, []ScramUpsertion{upsertion("alice", 1, 4096)}, "alice:92"},
		{[]ScramDeletion{{"dave", 1}, {"bob", 1}, {"", 1}, {"alice", 3}}, nil, "dave:91 bob:91 :93 alice:33"},
		{nil, []ScramUpsertion{upsertion("a", 1, 4095), upsertion("b", 1, 16385), {User: "c", Mechanism: 0}, {Mechanism: 1}, upsertion(long, 1, 4096)}, "a:93 b:93 c:33 :93 " + long + ":93"},
		{nil, []ScramUpsertion{noSalt}, "a:93"},
		{nil, []ScramUpsertion{short}, "a:93"},
		// the first error of a user stands
		{[]ScramDeletion{{"dave", 1}, {"dave", 1}}, nil, "dave:91"},
	} {
		if got := alter(c.deletions, c.upsertions...); got != c.want {
			t.Errorf("%v %v: %s, want %s", c.deletions, c.upsertions, got, c.want)
		}
	}
	if got := fmt.Sprint(im.ScramCredentials("alice"), im.ScramCredentials("bob"), im.ScramCredentials("carol")); got != "[SCRAM-SHA-256 iterations=4096 SCRAM-SHA-512 iterations=8192] [SCRAM-SHA-512 iterations=16384] []" {
		t.Error(got)
	}
	back, err := DecodeSnapshot(im.AppendSnapshot(nil))
	if err != nil || back.String() != im.String() || !bytes.Equal(back.ScramSecret(), []byte("secret")) {
		t.Errorf("the snapshot has other users: %v\n%s", err, back)
	}
	if got := alter([]ScramDeletion{{"alice", 1}, {"bob", 2}}); got != "alice:0 bob:0" || im.ScramCredentials("bob") != nil || len(im.ScramCredentials("alice")) != 1 {
		t.Errorf("%s; left are\n%s", got, im)
	}
}

// A node of release 0.1.0 cannot read the records.
func TestScramUsersWaitForTheLevel(t *testing.T) {
	im := cluster(t, 1)
	rs, results := AlterScramCredentials(im, nil, []ScramUpsertion{upsertion("alice", 1, 4096)}, []byte("secret"))
	if len(rs) > 0 || results[0].Code != wire.UnsupportedVersion {
		t.Errorf("at level 1: %v %v", rs, results)
	}
	if rs, err := FirstScramUsers(im, []ScramUpsertion{upsertion("alice", 1, 4096)}, []byte("secret")); rs != nil || err != nil {
		t.Errorf("first users at level 1: %v %v", rs, err)
	}
}

func TestFirstScramUsersComeOnce(t *testing.T) {
	im := mustApply(t, cluster(t, 1), RaiseLevelAlone(Empty()))
	first := []ScramUpsertion{upsertion("alice", 1, 4096), upsertion("alice", 2, 4096)}
	rs, err := FirstScramUsers(im, first, []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	im = mustApply(t, im, rs)
	if len(im.ScramCredentials("alice")) != 2 {
		t.Errorf("users:\n%s", im)
	}
	im = mustApply(t, im, []Record{RemoveScramCredentialRecord{"alice", 1}, RemoveScramCredentialRecord{"alice", 2}})
	if rs, err := FirstScramUsers(im, first, []byte("secret")); rs != nil || err != nil {
		t.Errorf("a removed user comes back: %v %v", rs, err)
	}
	if _, err := FirstScramUsers(mustApply(t, cluster(t, 1), RaiseLevelAlone(Empty())), []ScramUpsertion{{User: "a", Mechanism: 1}}, nil); err == nil {
		t.Error("an invalid user is accepted")
	}
}

// Neither a record nor an image shows the keys of a user.
func TestScramKeysAreNotPrinted(t *testing.T) {
	const canary = "c4n4ry"
	c := ScramCredential{Mechanism: 1, Salt: []byte(canary), StoredKey: []byte(canary), ServerKey: []byte(canary)}
	im := mustApply(t, cluster(t, 1), []Record{ScramCredentialRecord{"alice", c}, ScramSecretRecord{[]byte(canary)}})
	var b strings.Builder
	for _, v := range []any{c, &c, ScramCredentialRecord{"alice", c}, ScramSecretRecord{[]byte(canary)}, ScramUpsertion{Salt: []byte(canary), SaltedPassword: []byte(canary)}, im} {
		fmt.Fprintf(&b, "%v %+v %s\n", v, v, v)
	}
	b.WriteString(Describe(ScramCredentialRecord{"alice", c}) + Describe(ScramSecretRecord{[]byte(canary)}))
	for _, form := range []string{canary, fmt.Sprint([]byte(canary))} {
		if strings.Contains(b.String(), form) {
			t.Errorf("printed:\n%s", b.String())
		}
	}
}

// The login of an unknown user costs little, however many users there are.
func TestUsualIterationsReadFewUsers(t *testing.T) {
	im := mustApply(t, cluster(t, 1), RaiseLevelAlone(Empty()))
	var users []ScramUpsertion
	for i := range usersToCompare {
		users = append(users, upsertion(fmt.Sprintf("user-%03d", i), 2, 8192))
	}
	rs, _ := AlterScramCredentials(im, nil, append(users, upsertion("zoe", 1, 16384)), []byte("secret"))
	im = mustApply(t, im, rs)
	if got := im.UsualIterations(2, 4096); got != 8192 {
		t.Errorf("%d iterations for the mechanism of the first user", got)
	}
	if got := im.UsualIterations(1, 4096); got != 4096 {
		t.Errorf("%d iterations, which only user %d has", got, usersToCompare+1)
	}
}
