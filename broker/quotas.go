package broker

import (
	"time"

	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/quota"
	"github.com/millrace/millrace/meta"
)

// budgets returns the buckets of the client, or nil if the cluster has no quotas. It must be called
// on the event loop of the connection.
func (c *call) budgets() *quotas.Client {
	im, cl := c.node.image(), c.client
	if !c.node.quotas.Applies(im) || cl.node {
		return nil
	}
	c.node.quotas.Update(&cl.budgets, im, c.node.microsOn(c.conn), cl.auth.Principal.Name, c.header.ClientID)
	return &cl.budgets
}

// chargeProduce charges a produce request to the client and returns the wait for the response in
// ms.
func (c *call) chargeProduce() int32 {
	b := c.budgets()
	if b == nil || b.Produce == nil {
		return 0
	}
	b.ProduceWait = b.Produce.UseAfterWait(c.node.microsOn(c.conn), float64(len(c.reply.Frame)), b.ProduceWait)
	return c.mute(recorder.ProducerByteRate, b.ProduceWait)
}

// fetchQuota returns the bucket for the fetches of the client, or nil. It must be called before
// Frame returns, because the client ID is in the frame.
func (c *call) fetchQuota() *quota.Bucket {
	if b := c.budgets(); b != nil {
		return b.Fetch
	}
	return nil
}

// chargeFetch charges a fetch response to the quota b, and returns the wait in ms. A client that is over
// its quota already gets an empty response instead, which costs nothing. The size of the response
// does not decide that, because smaller ones of other clients would then always come first.
func (c *call) chargeFetch(b *quota.Bucket, size int) (wait int32, empty bool) {
	if b == nil {
		return 0, false
	}
	now, consumer := c.node.microsOn(c.conn), &c.client.budgets.Consumer
	if late := consumer.Delay(b, now); late > 0 {
		return c.mute(recorder.ConsumerByteRate, late), true
	}
	return c.mute(recorder.ConsumerByteRate, consumer.Use(b, now, float64(size))), false
}

// timed calls the handler and charges its time on the event loop to the client.
func (n *Node) timed(c *call, a *api) {
	// The call may be in use again when the handler returns.
	conn := c.conn
	cl := c.client
	reply := c.reply
	spent := quotas.HandlerTime{Bucket: c.spent.Bucket, Began: time.Now(), BeganAt: n.microsOn(conn)}
	c.spent = spent
	n.route(c, a)
	reply.Trace.Throttles[recorder.RequestPercentage] = n.quotas.Mute(conn, &cl.budgets, spent.Charge(n.microsOn(conn)))
}

// mute stops reading from the client for a time in microseconds, and returns it in ms. It must be
// called on the event loop of the connection.
func (c *call) mute(q recorder.Quota, wait int64) int32 {
	ms := c.node.quotas.Mute(c.conn, &c.client.budgets, wait)
	c.reply.Trace.Throttles[q] = ms
	return ms
}

// throttle makes the response tell the client to wait for a time in microseconds, and stops reading
// from it meanwhile. Any goroutine may call it before the response is sent.
func (c *call) throttle(wait int64) {
	if wait <= 0 {
		return
	}
	c.throttled = max(c.throttled, quotas.Millis(wait))
	c.reply.Trace.Throttles[recorder.ControllerMutationRate] = c.throttled
	if !c.client.node {
		n := c.node
		conn := c.conn
		cl := c.client
		conn.Post(func() { n.quotas.Mute(conn, &cl.budgets, wait) })
	}
}

// tellThrottled writes the throttle time into an encoded response, whose body begins at c.bodyAt.
func (c *call) tellThrottled() {
	switch {
	case c.job != nil:
		wait := c.job.charge()
		c.throttled = max(c.throttled, wait)
		if c.spent.Began.IsZero() { // otherwise timed sets this field, perhaps at this moment
			c.reply.Trace.Throttles[recorder.RequestPercentage] = wait
		}
	case c.spent.Bucket != nil && c.reply.Framing():
		c.throttled = max(c.throttled, quotas.Millis(c.spent.Wait()))
	}
	if c.throttled > 0 {
		quotas.Write(&c.header, c.reply.Buf[c.bodyAt:], c.throttled)
	}
}

// mutationQuota returns the quota for created and deleted partitions. It runs on the controller. now
// is in ms. strictSince is the first version of the API with THROTTLING_QUOTA_EXCEEDED.
func (c *call) mutationQuota(im *meta.Image, now int64, strictSince int16) quotas.Mutations {
	return c.node.quotas.Mutations(im, now*1000, c.caller.Principal, c.header.ClientID, c.header.Version >= strictSince)
}
