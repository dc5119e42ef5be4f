package meta

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

// accessImage returns an image of a cluster in which all nodes can read ACLs and quotas.
func accessImage(t testing.TB) *Image {
	t.Helper()
	im, err := Empty().Apply(append(Bootstrap("access"), RaiseLevelAlone(Empty())...), 0)
	if err != nil {
		t.Fatal(err)
	}
	return im
}

func createACLs(t testing.TB, im *Image, acls ...ACL) *Image {
	t.Helper()
	rs, results, err := CreateACLs(im, acls)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range results {
		if r.Code != wire.None {
			t.Fatalf("%s: %v", &acls[i], r)
		}
	}
	return mustApply(t, im, rs)
}

var anACL = ACL{ACLTopic, LiteralPattern, "orders", "User:app", "*", OpRead, Allow}

func TestACLsAreCreatedOnce(t *testing.T) {
	im := createACLs(t, accessImage(t), anACL, anACL)
	if im.ACLCount() != 1 {
		t.Fatalf("%d ACLs", im.ACLCount())
	}
	if rs, _, err := CreateACLs(im, []ACL{anACL}); err != nil || len(rs) != 0 {
		t.Errorf("an ACL that exists needs the records %v, %v", rs, err)
	}
}

func TestInvalidACLsAreRefusedOneByOne(t *testing.T) {
	change := func(f func(*ACL)) ACL { a := anACL; f(&a); return a }
	acls := []ACL{
		change(func(a *ACL) { a.Resource = ACLAny }),
		change(func(a *ACL) { a.Resource = 99 }),
		change(func(a *ACL) { a.Resource = ACLCluster }),
		change(func(a *ACL) { a.Name = "" }),
		change(func(a *ACL) { a.Pattern = MatchPattern }),
		change(func(a *ACL) { a.Operation = ACLAny }),
		change(func(a *ACL) { a.Permission = ACLAny }),
		change(func(a *ACL) { a.Principal = "app" }),
		change(func(a *ACL) { a.Host = "10.0.0.0/33" }),
		change(func(a *ACL) { a.Host = "" }),
		anACL,
	}
	rs, results, err := CreateACLs(accessImage(t), acls)
	if err != nil || len(rs) != 1 {
		t.Fatalf("%d records, %v", len(rs), err)
	}
	for i, r := range results {
		if valid := i == len(acls)-1; valid != (r.Code == wire.None) || (!valid && (r.Code != wire.InvalidRequest || r.Message == "")) {
			t.Errorf("%s: %v", &acls[i], r)
		}
	}
}

func TestFilterSelectsLikeKafka(t *testing.T) {
	im := createACLs(t, accessImage(t),
		ACL{ACLTopic, LiteralPattern, "orders", "User:a", "*", OpRead, Allow},
		ACL{ACLTopic, LiteralPattern, "*", "User:b", "*", OpWrite, Deny},
		ACL{ACLTopic, PrefixedPattern, "ord", "User:a", "10.0.0.1", OpAll, Allow},
		ACL{ACLTopic, PrefixedPattern, "orders", "User:c", "*", OpRead, Allow},
		ACL{ACLGroup, LiteralPattern, "orders", "User:a", "*", OpRead, Allow})
	name := wire.Str("orders")
	all := ACLFilter{Resource: ACLAny, Pattern: ACLAny, Operation: ACLAny, Permission: ACLAny}
	with := func(f func(*ACLFilter)) ACLFilter { g := all; f(&g); return g }
	for _, test := range []struct {
		what   string
		filter ACLFilter
		want   int
	}{
		{"everything", all, 5},
		{"topics", with(func(f *ACLFilter) { f.Resource = ACLTopic }), 4},
		{"this name, any pattern", with(func(f *ACLFilter) { f.Resource, f.Name = ACLTopic, name }), 2},
		{"what covers the name", with(func(f *ACLFilter) {
			f.Resource = ACLTopic
			f.Name = name
			f.Pattern = MatchPattern
		}), 4},
		{"what covers a shorter name", with(func(f *ACLFilter) {
			f.Resource = ACLTopic
			f.Name = wire.Str("orde")
			f.Pattern = MatchPattern
		}), 2},
		{"literal", with(func(f *ACLFilter) {
			f.Resource = ACLTopic
			f.Name = name
			f.Pattern = LiteralPattern
		}), 1},
		{"prefixed", with(func(f *ACLFilter) {
			f.Resource = ACLTopic
			f.Name = name
			f.Pattern = PrefixedPattern
		}), 1},
		{"all literal ones", with(func(f *ACLFilter) { f.Pattern = LiteralPattern }), 3},
		{"a principal", with(func(f *ACLFilter) { f.Principal = wire.Str("User:a") }), 3},
		{"a host", with(func(f *ACLFilter) { f.Host = wire.Str("10.0.0.1") }), 1},
		{"ALL matches only ALL", with(func(f *ACLFilter) { f.Operation = OpAll }), 1},
		{"denials", with(func(f *ACLFilter) { f.Permission = Deny }), 1},
	} {
		got := 0
		im.EachMatchingACL(&test.filter, func(*ACL) bool { got++; return true })
		rs, results, err := DeleteACLs(im, []ACLFilter{test.filter, test.filter})
		if got != test.want || err != nil || len(rs) != got || len(results[0].ACLs) != got || len(results[1].ACLs) != got {
			t.Errorf("%s: %d match and %d are deleted (%v), want %d", test.what, got, len(rs), err, test.want)
		}
		if left := mustApply(t, im, rs).ACLCount(); left != 5-got {
			t.Errorf("%s: %d are left", test.what, left)
		}
	}
}

func TestTooManyACLsAreNotDeletedAtOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	im := accessImage(t)
	for part := range 2 {
		acls := make([]ACL, maxACLsPerRequest-1)
		for i := range acls {
			acls[i] = anACL
			acls[i].Name = fmt.Sprint(part, "-", i)
		}
		im = createACLs(t, im, acls...)
	}
	filter := ACLFilter{Resource: ACLAny, Pattern: ACLAny, Operation: ACLAny, Permission: ACLAny}
	if _, _, err := DeleteACLs(im, []ACLFilter{filter}); !errors.Is(err, wire.InvalidRequest) {
		t.Errorf("the request is answered with %v", err)
	}
}

// Filters that read all ACLs would keep the controller busy for minutes. Those for one resource read
// only its ACLs.
func TestManyBroadFiltersAreRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	im := accessImage(t)
	acls := make([]ACL, maxACLsPerRequest)
	for i := range acls {
		acls[i] = anACL
		acls[i].Name = fmt.Sprint(i)
	}
	im = createACLs(t, im, acls...)
	filter := ACLFilter{Resource: ACLTopic, Pattern: ACLAny, Name: wire.Str("missing"), Operation: ACLAny, Permission: ACLAny}
	if _, _, err := DeleteACLs(im, slices.Repeat([]ACLFilter{filter}, maxFilterWork/len(acls)+1)); !errors.Is(err, wire.PolicyViolation) {
		t.Errorf("broad filters: %v", err)
	}
	filter.Pattern = LiteralPattern
	if _, _, err := DeleteACLs(im, slices.Repeat([]ACLFilter{filter}, maxFilterWork/len(acls)+1)); err != nil {
		t.Errorf("filters for one resource: %v", err)
	}
}

func user(name string) QuotaEntity { return QuotaEntity{User: QuotaName{QuotaNamed, name}} }

func TestQuotasAreSetAndRemoved(t *testing.T) {
	im := accessImage(t)
	alter := func(c ...QuotaChange) []QuotaResult {
		t.Helper()
		rs, results, err := AlterQuotas(im, c)
		if err != nil {
			t.Fatal(err)
		}
		im = mustApply(t, im, rs)
		return results
	}
	alice := user("alice")
	alter(QuotaChange{alice, []QuotaOp{{Key: ProducerByteRate, Value: 1024}, {Key: RequestPercentage, Value: 12.5}}})
	if m := im.Quotas(&alice); len(m) != 2 || m[ProducerByteRate] != 1024 || m[RequestPercentage] != 12.5 {
		t.Errorf("quotas %v", m)
	}
	alter(QuotaChange{alice, []QuotaOp{{Key: ProducerByteRate, Remove: true}, {Key: ConsumerByteRate, Remove: true}}})
	if m := im.Quotas(&alice); len(m) != 1 {
		t.Errorf("quotas %v after the removal of one", m)
	}
	alter(QuotaChange{alice, []QuotaOp{{Key: RequestPercentage, Remove: true}}})
	if im.Quotas(&alice) != nil || im.accessBytes != 0 {
		t.Errorf("%d bytes are left:\n%s", im.accessBytes, im)
	}
}

func TestInvalidQuotasAreRefusedOneByOne(t *testing.T) {
	ip := func(name string) QuotaEntity { return QuotaEntity{IP: QuotaName{QuotaNamed, name}} }
	both := ip("10.0.0.1")
	both.User.Kind = QuotaDefault
	changes := []QuotaChange{
		{QuotaEntity{}, nil},
		{user(""), nil},
		{both, nil},
		{ip("nowhere"), []QuotaOp{{Key: ConnectionCreationRate, Value: 1}}},
		{ip("10.0.0.1"), []QuotaOp{{Key: ProducerByteRate, Value: 1}}},
		{user("a"), []QuotaOp{{Key: ConnectionCreationRate, Value: 1}}},
		{user("b"), []QuotaOp{{Key: ProducerByteRate, Value: 0}}},
		{user("c"), []QuotaOp{{Key: ProducerByteRate, Value: 1.5}}},
		{user("d"), []QuotaOp{{Key: RequestPercentage, Value: math.NaN()}}},
		{user("e"), []QuotaOp{{Key: RequestPercentage, Value: math.Inf(1)}}},
		{user("f"), []QuotaOp{{Key: ProducerByteRate, Value: 1}, {Key: ProducerByteRate, Value: 2}}},
		{user("g"), []QuotaOp{{Key: ProducerByteRate, Value: 1}}},
		{user("g"), []QuotaOp{{Key: ProducerByteRate, Value: 1}}},
		{user("good"), []QuotaOp{{Key: ControllerMutationRate, Value: 0.5}}},
	}
	rs, results, err := AlterQuotas(accessImage(t), changes)
	if err != nil || len(rs) != 1 {
		t.Fatalf("records %v, %v", rs, err)
	}
	for i, r := range results {
		if valid := i == len(changes)-1; valid != (r.Code == wire.None) || (!valid && r.Message == "") {
			t.Errorf("%s: %v", &changes[i].Entity, r)
		}
	}
}

// A node of an older release could not read the records.
func TestACLsAndQuotasWaitForTheUpgradeOfAllNodes(t *testing.T) {
	im := mustApply(t, Empty(), Bootstrap("old"))
	if _, _, err := CreateACLs(im, []ACL{anACL}); !errors.Is(err, wire.UnsupportedVersion) {
		t.Errorf("an ACL is created: %v", err)
	}
	if _, _, err := AlterQuotas(im, []QuotaChange{{user("a"), []QuotaOp{{Key: ProducerByteRate, Value: 1}}}}); !errors.Is(err, wire.UnsupportedVersion) {
		t.Errorf("a quota is set: %v", err)
	}
}

func TestSnapshotHasACLsAndQuotas(t *testing.T) {
	im := createACLs(t, accessImage(t), anACL, ACL{ACLGroup, PrefixedPattern, "g", "User:CN=a,OU=b", "10.0.0.0/8", OpAll, Deny})
	rs, _, err := AlterQuotas(im, []QuotaChange{{user("a b"), []QuotaOp{{Key: ProducerByteRate, Value: 7}, {Key: RequestPercentage, Value: 1}}},
		{QuotaEntity{ClientID: QuotaName{Kind: QuotaDefault}}, []QuotaOp{{Key: ConsumerByteRate, Value: 9}}}})
	if err != nil {
		t.Fatal(err)
	}
	im = mustApply(t, im, rs)
	back, err := DecodeSnapshot(im.AppendSnapshot(nil))
	if err != nil {
		t.Fatal(err)
	}
	if back.String() != im.String() || back.accessBytes != im.accessBytes || !strings.Contains(im.String(), `quota user="a b" producer_byte_rate=7 request_percentage=1`) {
		t.Errorf("the snapshot has\n%s\nnot\n%s", back, im)
	}
	if back.ACLsChangedAt() < im.ACLsChangedAt() || back.QuotasChangedAt() < im.QuotasChangedAt() {
		t.Error("a node that loads a snapshot would keep old decisions")
	}
}

func TestACLsOfALongPatternComeBeforeThoseOfItsPrefix(t *testing.T) {
	var names []string
	im := accessImage(t)
	for i := range 300 {
		a := anACL
		a.Name = strings.Repeat("ab", 1+i%9) + fmt.Sprint(i)
		im = createACLs(t, im, a)
	}
	im.EachACL(func(a *ACL) bool {
		names = append(names, a.Name)
		return true
	})
	if len(names) != 300 || !slices.IsSortedFunc(names, func(a, b string) int { return strings.Compare(b, a) }) {
		t.Errorf("%d names, not in descending order", len(names))
	}
}

// A request that exceeds the memory for ACLs and quotas loses only what does not fit. Removals are
// always possible.
func TestAccessWithoutRoom(t *testing.T) {
	im := createACLs(t, accessImage(t), anACL)
	rs, _, err := AlterQuotas(im, []QuotaChange{{user("a"), []QuotaOp{{Key: ProducerByteRate, Value: 1}}}, {user("b"), []QuotaOp{{Key: ProducerByteRate, Value: 1}}}})
	if err != nil {
		t.Fatal(err)
	}
	full := *mustApply(t, im, rs)
	full.accessBytes = maxAccessBytes - 200
	large, small := anACL, anACL
	large.Name, small.Name = strings.Repeat("x", 500), "y"
	rs, acls, err := CreateACLs(&full, []ACL{large, small})
	if err != nil || len(rs) != 1 || acls[0].Code != wire.PolicyViolation || acls[1].Code != wire.None {
		t.Errorf("%d ACLs are created: %v, %v", len(rs), acls, err)
	}
	full.accessBytes = maxAccessBytes + 1000 // as after a limit that was higher in another release
	rs, quotas, err := AlterQuotas(&full, []QuotaChange{
		{user("new"), []QuotaOp{{Key: ProducerByteRate, Value: 1}}},
		{user("a"), []QuotaOp{{Key: ProducerByteRate, Value: 2}}},
		{user("b"), []QuotaOp{{Key: ProducerByteRate, Remove: true}}},
	})
	if err != nil || len(rs) != 2 || quotas[0].Code != wire.PolicyViolation || quotas[1].Code != wire.None || quotas[2].Code != wire.None {
		t.Errorf("%d quotas are changed: %v, %v", len(rs), quotas, err)
	}
}
