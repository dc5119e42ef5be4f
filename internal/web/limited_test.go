package web

import "testing"

func TestOneClientCannotKeepProbesOut(t *testing.T) {
	l := newLimited(nil, 2)
	for i, step := range []struct {
		host string
		want bool
	}{{"client", true}, {"client", true}, {"client", false}, {"kubelet", true}, {"kubelet", false}, {"third", true}, {"fourth", false}} {
		if got := l.admit(step.host); got != step.want {
			t.Errorf("connection %d, from %s: admitted is %v", i, step.host, got)
		}
	}
	l.release("kubelet")
	if !l.admit("kubelet") {
		t.Error("the next probe is refused")
	}
}
