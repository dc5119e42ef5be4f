package identity

import (
	"os"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/security/join"
)

// Two nodes with one id would take each other's place in the cluster.
func TestJoinTokensNameFreeNodes(t *testing.T) {
	fixed, open := []string{"1@a:1", "2@b:1", "3@c:1"}, []string{"a:1"}
	for _, test := range []struct {
		nodes          []string
		known, invited []int32
		want           []int32
	}{
		{fixed, nil, nil, []int32{2, 3}},
		{fixed, nil, []int32{2, 3}, []int32{2, 3}}, // the first token may be lost
		{fixed, []int32{1, 2, 3}, []int32{2, 3}, []int32{4}},
		{fixed, []int32{1, 2, 3}, []int32{4}, []int32{5}},
		{open, []int32{1}, nil, []int32{2}},
		{open, []int32{1}, []int32{2}, []int32{3}},
		{open, []int32{1, 7}, []int32{2}, []int32{8}},
		{[]string{"a:1", "b:1", "c:1"}, nil, nil, []int32{2, 3}},
	} {
		s := ClusterSettings{Node: 1, Nodes: test.nodes}
		var got []int32
		for _, n := range s.newcomers(test.known, test.invited) {
			got = append(got, n.Node)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%v with %v and tokens for %v: got %v, want %v", test.nodes, test.known, test.invited, got, test.want)
		}
	}
}

// A token may be in a file, whose name may look like a token.
func TestTokensAreReadFromFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	token := (&join.Token{Addresses: []string{"a:1"}}).String()
	for _, name := range []string{"token", "millrace-join-token", "./millrace-join-token"} {
		if err := os.WriteFile(name, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readToken(name, true); err != nil || got.String() != token {
			t.Errorf("%s: %v", name, err)
		}
	}
}
