package client

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
)

func TestEachNameHasARepresentative(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 1))
	name := func() string {
		text := make([]byte, 1+r.IntN(3))
		for i := range text {
			text[i] = "_-.an"[r.IntN(5)]
		}
		return string(text)
	}
	for range 300 {
		acls := make([]kmsg.DescribeACLsResponseResource, r.IntN(8))
		for i := range acls {
			acls[i].ResourceName = name()
			acls[i].ResourcePatternType = []kmsg.ACLResourcePatternType{kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed}[r.IntN(2)]
		}
		covering := func(name string) (indexes []int) {
			for i, a := range acls {
				if a.ResourceName == name || (a.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed && strings.HasPrefix(name, a.ResourceName)) {
					indexes = append(indexes, i)
				}
			}
			return indexes
		}
		all := representatives(acls)
		for range 50 {
			if one := name(); !slices.ContainsFunc(all, func(other string) bool { return slices.Equal(covering(one), covering(other)) }) {
				t.Fatalf("none of %q stands for %q under %+v", all, one, acls)
			}
		}
	}
}
