package membership

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/stall"
)

// Close leaves the group and closes the client. It calls abort, which must cancel the context of the
// client, after the limit. It calls it earlier if no broker is left, because the client would go on
// dialling them.
func Close(kc *kgo.Client, monitor *stall.Monitor, limit time.Duration, abort func()) {
	defer abort()
	defer time.AfterFunc(limit, abort).Stop()
	closed := make(chan struct{})
	go func() { kc.CloseAllowingRebalance(); close(closed) }()
	for tick := time.Tick(time.Second); ; { // within a second the client has tried other brokers
		select {
		case <-closed:
			return
		case <-tick:
			if monitor.AllFailing() {
				abort()
			}
		}
	}
}
