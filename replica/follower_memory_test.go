package replica

import (
	"runtime"
	"testing"
	"weak"
)

func TestAFollowerFreesAHeldFrameOnceItIsAppended(t *testing.T) {
	x := newPair(t)
	x.connect()
	x.settle()
	acknowledged := x.append(50_000)
	for _, f := range x.fromLeader() { // the follower has no segment yet, and no job runs
		x.must(x.receiver.Receive(&f.h, f.body, 1000))
	}
	body := weak.Make(&x.partition(2).mu.following.held[0].body[0])
	x.settle()
	runtime.GC()
	if !*acknowledged || body.Value() != nil {
		t.Errorf("acknowledged: %t; freed: %t", *acknowledged, body.Value() == nil)
	}
	runtime.KeepAlive(x)
}
