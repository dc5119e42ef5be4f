package membership

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/stall"
)

// Close leaves the group and closes the client. abort must cancel the context of the client. Close
// gives up after the limit, or as soon as all brokers that the client has used are failing, because
// the client would keep dialling them.
func Close(kc *kgo.Client, monitor *stall.Monitor, limit time.Duration, abort func()) {
	defer abort()
	defer time.AfterFunc(limit, abort).Stop()
	closed := make(chan struct{})
	go func() { kc.CloseAllowingRebalance(); close(closed) }()
	for tick := time.Tick(time.Second); ; { // the first second lets the client try other brokers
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
