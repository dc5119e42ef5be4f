package netio

import (
	"bytes"
	"slices"
	"testing"
)

// The recorder holds a lock after a trace with More, so another trace must follow at once.
func TestMoreIsSetOnlyBeforeARecordedReplyOfTheSameWrite(t *testing.T) {
	more := make(chan bool, 8)
	s, _ := serve(t, funcs{frame: func(c *Conn, r *Reply) {
		r.Trace.On = string(r.Frame) == "on"
		echo(c, r)
	}}, func(o *Options) { o.Record = func(_ *Conn, t *Trace) { more <- t.More } })
	c, payloads := dial(t, s), bytes.Fields([]byte("on on off on on on"))
	c.send(payloads...)
	c.expect(payloads...)
	if got, want := []bool{<-more, <-more, <-more, <-more, <-more}, []bool{true, false, true, true, false}; !slices.Equal(got, want) {
		t.Errorf("More is %v, want %v", got, want)
	}
}
