package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// maxChurning limits the number of concurrent connections of the churn. When a broker responds to
// none of them, the remaining connections are opened late, but none is skipped.
const maxChurning = 256

// churn opens connections on a schedule, sends one ApiVersions request on each, and closes it.
type churn struct {
	brokers []string
	connect connector
	rate    float64 // connections per second

	opened atomic.Int64 // connections that were opened and got a response
	failed atomic.Int64
	first  atomic.Pointer[error] // the first failure
}

// run opens connections from begin for the given time, and returns when the last one is closed. A
// connection that the end of ctx interrupts does not count as failed.
func (c *churn) run(ctx context.Context, begin time.Time, length time.Duration) {
	var under sync.WaitGroup
	defer under.Wait()
	slots := make(chan struct{}, maxChurning)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for i := 0; ; i++ {
		due := time.Duration(float64(i) / c.rate * float64(time.Second))
		if due >= length {
			return
		}
		timer.Reset(time.Until(begin.Add(due)))
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		under.Go(func() {
			c.once(ctx, c.brokers[i%len(c.brokers)])
			<-slots
		})
	}
}

func (c *churn) once(ctx context.Context, broker string) {
	conn, err := dialAndAsk(c.connect, broker)
	switch {
	case err == nil:
		conn.Close()
		c.opened.Add(1)
	case ctx.Err() == nil:
		c.failed.Add(1)
		err = withRemedy(err)
		c.first.CompareAndSwap(nil, &err)
	}
}
