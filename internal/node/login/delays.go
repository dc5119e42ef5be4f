package login

import "sync"

// delays spreads the events of many connections over time. The zero value is ready.
type delays struct {
	mu           sync.Mutex
	lastResponse int64 // latest planned response to a failed authentication, in ms
	limited      int64 // latest end of a time limit that was given, in ms
}

const (
	// failurePause is the shortest time in ms between the responses to two failed authentications.
	// Most clients with a wrong password connect again at once. A thousand of them would need a
	// processor of the broker, although each waits for connection.failed.authentication.delay.ms.
	failurePause = 5
	// maxFailurePause is the longest delay in ms that failurePause adds up to. A client that has
	// given up before would not learn that its password is wrong.
	maxFailurePause = 5000
)

// failureDelay returns the delay in ms of the response to an authentication that has failed now.
// least is the delay of the listener.
func (d *delays) failureDelay(now, least int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastResponse = now + min(max(least, d.lastResponse+failurePause-now), max(least, maxFailurePause))
	return d.lastResponse - now
}

// timeLimit returns the time in ms that a new connection gets to authenticate. That is
// authenticationTimeout, or up to twice as much if many connect at once. The limits end a
// millisecond apart. Otherwise many silent clients would be closed together and reconnect together.
func (d *delays) timeLimit(now int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.limited = min(max(now+authenticationTimeout, d.limited+1), now+2*authenticationTimeout)
	return d.limited - now
}
