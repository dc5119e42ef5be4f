package diff

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
)

var (
	operations = map[string]meta.ACLOperation{"read": meta.OpRead, "write": meta.OpWrite, "describe": meta.OpDescribe, "all": meta.OpAll}
	resources  = map[string]meta.ACLResource{"topic": meta.ACLTopic, "group": meta.ACLGroup, "txn": meta.ACLTransactionalID, "cluster": meta.ACLCluster}
)

// rules reads a list such as "+ann read topic a, -bob all group pre* 10.0.0.1".
func rules(list string) (all []meta.ACL) {
	for line := range strings.SplitSeq(list, ",") {
		if line == "" {
			continue
		}
		w := append(strings.Fields(line), "*")
		a := meta.ACL{Permission: meta.Allow, Principal: "User:" + w[0][1:], Operation: operations[w[1]], Resource: resources[w[2]],
			Pattern: meta.LiteralPattern, Name: w[3], Host: w[4]}
		if w[0][0] == '-' {
			a.Permission = meta.Deny
		}
		if prefix, ok := strings.CutSuffix(a.Name, "*"); ok && prefix != "" {
			a.Pattern, a.Name = meta.PrefixedPattern, prefix
		}
		all = append(all, a)
	}
	return all
}

func (p *pair) addOwnACLs(acls []meta.ACL) {
	rs, _, _ := meta.CreateACLs(p.im, acls)
	p.apply(rs...)
}

func TestACLsFollowTheSource(t *testing.T) {
	const read, literal = "+ann read topic a", "+ann read topic a, +ann read group g, +ann write txn x, -bob all topic b"
	const wide = "+ann read topic *, +ann read group g*"
	promoteA := func(p *pair) { p.promote("a") }
	for _, test := range []struct {
		name               string
		mode               meta.LinkACLs
		own, before, after string
		between            func(*pair)
		want, remark       string
	}{
		{name: "literal", after: literal + ", +ann all cluster kafka-cluster, +ann read topic own, +ann read topic other", want: literal},
		{name: "none", mode: meta.NoACLs, after: literal},
		{name: "revoked", before: literal, after: read, want: read},
		{name: "our own stay", own: read, before: literal, want: read},
		{name: "wide without the flag", after: wide, remark: "--wide-acls"},
		{name: "wide", mode: meta.WideACLs, after: wide, want: wide},
		{name: "flag taken back", mode: meta.WideACLs, before: read + ", -ann all topic *", after: read + ", -ann all topic *",
			between: func(p *pair) { p.link.ACLs = meta.LiteralACLs }, remark: "withheld"},
		{name: "a new wide denial", before: read, after: read + ", +ann read topic b, -* read topic a*", want: "+ann read topic b", remark: "withheld"},
		{name: "unrelated denials", after: read + " 10.0.0.1, -bob all topic *, -ann write topic *, -ann all group *, -ann all topic ab*, -* all topic * 11.0.0.0/8",
			want: read + " 10.0.0.1", remark: "--wide-acls"},
		{name: "denial created by the operator", own: "-ann all topic *", after: "+* read topic a, -ann all topic *", want: "+* read topic a, -ann all topic *"},
		{name: "denial on a topic that is not linked", mode: meta.WideACLs, after: "+ann read topic o*, -ann read topic own", remark: "withheld"},
		{name: "invalid denial", after: read + ", -ann read topic a 1/99", remark: "refuses the ACL"},
		{name: "promoted", before: read + ", +ann read topic b", between: promoteA, want: read, remark: "kept for a topic"},
		{name: "promoted and wide", mode: meta.WideACLs, before: wide, between: promoteA, want: "+ann read topic *", remark: "kept for a topic"},
		{name: "closed at the source after the promotion", before: read, between: promoteA, after: read + ", -* all topic a", want: read, remark: "taken over"},
		{name: "moved group", before: "+ann read group g, +ann read group h", between: func(p *pair) { p.here.MovedGroups = []string{"z", "g"} },
			want: "+ann read group g", remark: "kept for a topic or group"},
		{name: "moved groups unknown", before: literal, between: func(p *pair) { p.here.MovedUnknown = true }, want: "+ann read group g"},
		{name: "nothing follows", before: literal, between: func(p *pair) { p.promote("a"); p.promote("b") }, after: "+bob read group h", want: literal},
		{name: "failed listing", before: literal, between: func(p *pair) { p.source.ACLsUnreadable = "down"; p.add("c", 1) }, want: literal, remark: "skipped c: it waits"},
		{name: "authorizer removed there", before: literal, between: func(p *pair) { p.source.NoAuthorizer = true }, want: literal, remark: "no authorizer any more"},
		{name: "no authorizer here", between: func(p *pair) { p.here.Authorizer = false }, after: read, remark: "--no-acls"},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := newPair(t, "a", "b")
			p.addOwn("own")
			p.addOwnACLs(rules(test.own))
			p.link.ACLs = test.mode
			p.source.ACLs = rules(test.before)
			p.follow()
			if test.between != nil {
				test.between(p)
			}
			p.source.ACLs = rules(test.after)
			wantRemark(t, p.follow(), test.remark)
			want := rules(test.want)
			p.im.EachACL(func(a *meta.ACL) bool {
				if !slices.Contains(want, *a) {
					t.Errorf("the cluster has %s", a)
				}
				return true
			})
			if p.im.ACLCount() != len(want) {
				t.Errorf("the cluster has %d ACLs, want %s", p.im.ACLCount(), test.want)
			}
		})
	}
}

func TestDenialsComeFirstAndTopicsLast(t *testing.T) {
	p := newPair(t, "a")
	for i := range maxACLsPerDecision {
		p.source.ACLs = append(p.source.ACLs, rules(fmt.Sprintf("+u%d read topic a", i))...)
	}
	p.source.ACLs = append(p.source.ACLs, rules("-* all topic a")...)
	if r := p.decide(); !r.More || len(r.Findings.New) > 0 || r.Findings.AddACLs[0].Permission != meta.Deny {
		t.Fatalf("the first decision creates %v, and begins with %s", r.Findings.New, &r.Findings.AddACLs[0])
	}
	p.follow()
	p.source.ACLs = nil
	p.decide()
	if left := p.im.LinkedACLs("old"); len(left) != 1 || left[0].Permission != meta.Deny {
		t.Errorf("the first removal leaves %v", left)
	}
}

// The authorizer is the judge of what overlaps.
func TestCopiedACLsNeverAllowMoreThanTheSource(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 1))
	pick := func(words string) string {
		all := strings.Fields(words)
		return all[r.IntN(len(all))]
	}
	authorizer := acl.New(nil, false)
	ann := &acl.Caller{Principal: "User:ann", Host: netip.MustParseAddr("10.0.0.1")}
	p := newPair(t, "a", "abc")
	theirs := newPair(t)
	empty := theirs.im
	for range 2000 {
		var lines []string
		for range 4 {
			lines = append(lines, fmt.Sprintf("%s %s topic %s %s",
				pick("+ann +* -ann -* -bob"), pick("read describe all"), pick("a ab abc b * a* ab* abc*"), pick("* 10.0.0.1 10.0.0.0/8 11.0.0.1")))
		}
		p.source.ACLs = rules(strings.Join(lines, ","))
		p.link.ACLs = meta.LinkACLs(r.IntN(2))
		p.follow()
		theirs.im = empty
		theirs.addOwnACLs(p.source.ACLs)
		for name := range strings.FieldsSeq("a ab abc abcd b") {
			for _, op := range []meta.ACLOperation{meta.OpRead, meta.OpDescribe} {
				here, _ := authorizer.Allowed(p.im, ann, op, meta.ACLTopic, name)
				if there, _ := authorizer.Allowed(theirs.im, ann, op, meta.ACLTopic, name); here && !there {
					t.Fatalf("%q in mode %d: only the copy allows %s on %s", lines, p.link.ACLs, op, name)
				}
			}
		}
	}
}
