package clustercmd

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestMovesThatMakeNoSense(t *testing.T) {
	for _, c := range []struct {
		flags moveFlags
		args  []string
		want  string
	}{
		{moveFlags{}, []string{"t"}, "use one of --to, --leaders, --list and --cancel"},
		{moveFlags{to: []string{"1"}, leaders: true}, []string{"t"}, "use one of --to, --leaders, --list and --cancel"},
		{moveFlags{to: []string{"1"}}, nil, "TOPIC is missing: name the topics or partitions to move"},
		{moveFlags{to: []string{"1", "2"}, replicas: 3}, []string{"t"}, "-r 3: expected a number from 1 to the number of brokers in --to"},
		{moveFlags{leaders: true, replicas: 1}, nil, "-r 1: expected a number from 1 to the number of brokers in --to"},
		{moveFlags{to: []string{"1", "1"}}, []string{"t"}, "--to contains broker 1 twice"},
		{moveFlags{to: []string{"a"}}, []string{"t"}, "--to a: expected ids of brokers"},
		{moveFlags{to: []string{"1"}, wait: -1}, []string{"t"}, "--wait must not be less than 0"},
	} {
		if _, err := c.flags.check(c.args); err == nil || err.Error() != c.want {
			t.Errorf("%+v %v: %v, want %s", c.flags, c.args, err, c.want)
		}
	}
	to, err := (&moveFlags{to: []string{"3", "1"}, replicas: 2}).check([]string{"t"})
	if diff := cmp.Diff([]int32{3, 1}, to); err != nil || diff != "" {
		t.Error(err, diff)
	}
}
