package login

import "testing"

// The more authentications fail at the same time, the longer their clients wait, up to a limit. One
// failed authentication costs no more than the delay in the settings.
func TestManyFailedLoginsAreAnsweredSlowly(t *testing.T) {
	var l delays
	const least = 100
	now := int64(1000)
	for i := range int64(2 * maxFailurePause / failurePause) {
		if got, want := l.failureDelay(now, least), min(least+i*failurePause, maxFailurePause); got != want {
			t.Fatalf("after %d others: %d ms, want %d", i, got, want)
		}
	}
	now += maxFailurePause
	if got := l.failureDelay(now, least); got != least {
		t.Errorf("later: %d ms", got)
	}
	if got := l.failureDelay(now, 2*maxFailurePause); got != 2*maxFailurePause {
		t.Errorf("with a long delay in the settings: %d ms", got)
	}
}

// The time limits of many new connections do not end in the same moment.
func TestTheTimeLimitsOfLoginsAreSpread(t *testing.T) {
	var l delays
	for i := range int64(2 * authenticationTimeout) {
		if got, want := l.timeLimit(1000), min(authenticationTimeout+i, 2*authenticationTimeout); got != want {
			t.Fatalf("after %d others: %d ms, want %d", i, got, want)
		}
	}
	if got := l.timeLimit(1001 + authenticationTimeout); got != authenticationTimeout {
		t.Errorf("later: %d ms", got)
	}
}
