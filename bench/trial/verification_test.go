package trial

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/bench"
)

func TestAFailedVerificationNamesItsCause(t *testing.T) {
	for _, notRead := range []int64{0, 3} {
		err := &VerificationError{Target: "a", Verdict: bench.Verdict{Failed: 1, NotRead: notRead, Examples: []string{"a leader moved", "a detail"}}}
		if !strings.HasSuffix(err.Error(), "; a leader moved") {
			t.Errorf("the error is %q", err)
		}
	}
}
