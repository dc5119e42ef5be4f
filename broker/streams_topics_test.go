package broker

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/meta"
)

// All members report the same missing topics twice a second. The controller gets one request, and
// the next one only some time after a refusal.
func TestInternalTopicsAreRequestedOnce(t *testing.T) {
	var c topicCreations
	missing, quota := []meta.NewTopic{{Name: "a"}, {Name: "b"}}, true
	begin := func(now int64, want string) {
		t.Helper()
		topics, failures := c.begin(now, missing, func(*meta.NewTopic) bool { return quota })
		if got := fmt.Sprint(len(topics), failures); got != want {
			t.Errorf("at %d: %s, want %s", now, got, want)
		}
	}
	begin(0, "2 []")
	begin(1, "0 []")
	c.end(2, missing, map[string]string{"b": "too many replicas"})
	missing = missing[1:]
	begin(3, "0 [b (too many replicas)]")
	quota = false
	begin(2+creationRetryMs, "0 [b ("+quotas.Exceeded+")]")
	quota = true
	begin(2+creationRetryMs, "1 [b (too many replicas)]")
	missing = nil
	for i := range 2 * maxCreations {
		missing = append(missing, meta.NewTopic{Name: fmt.Sprint(i)})
	}
	begin(9000, fmt.Sprint(maxCreations-1, " []"))
}
