package login

import (
	"math"
	"testing"

	"github.com/millrace/millrace/internal/security/sasl"
)

// Java's client converts the lifetime to nanoseconds, and adds its clock.
func TestTheLifetimeOfASessionFitsIntoNanoseconds(t *testing.T) {
	for _, c := range []struct{ setting, expires int64 }{{0, math.MaxInt64}, {math.MaxInt64, 0}, {math.MaxInt64, math.MaxInt64}} {
		s := &saslListener{lifetimes: map[string]int64{sasl.Plain: c.setting}}
		ms, limited := s.lifetime(sasl.Plain, sasl.Session{Expires: c.expires}, 1000)
		if !limited || ms <= 0 || ms > math.MaxInt64/2/1_000_000 {
			t.Errorf("%+v: the lifetime is %d ms, limited: %t", c, ms, limited)
		}
	}
}
