package admin

import "github.com/millrace/millrace/broker"

// steady keeps the largest value of each counter of all topics. The counters of topics and those of
// deleted topics are read one after the other, so a topic that is deleted in between may be missing
// from both. A counter that goes down looks like a restart to Prometheus, which would then count
// everything again.
type steady struct{ most broker.Counts }

// hold raises each counter in c to its largest value so far.
func (s *steady) hold(c *broker.Counts) {
	m := &s.most
	for _, n := range []struct{ most, now *int64 }{
		{&m.BytesIn, &c.BytesIn},
		{&m.BytesOut, &c.BytesOut},
		{&m.RecordsIn, &c.RecordsIn},
		{&m.Produces, &c.Produces},
		{&m.Fetches, &c.Fetches},
		{&m.FailedProduces, &c.FailedProduces},
		{&m.FailedFetches, &c.FailedFetches},
		{&m.BytesRejected, &c.BytesRejected},
	} {
		*n.most = max(*n.most, *n.now)
		*n.now = *n.most
	}
}
