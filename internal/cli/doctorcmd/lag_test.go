package doctorcmd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
)

func TestOnlyGroupsThatFallBehindForLongAreNamed(t *testing.T) {
	group := func(name string, members int, age time.Duration, out float64) observe.Group {
		flow := observe.Flow{In: 4000, Out: out, Over: 30 * time.Second}
		return observe.Group{Name: name, Members: members, Topics: []observe.GroupTopic{{Partitions: []observe.Committed{{Lag: 1e6, Age: age}}, Recent: flow}}}
	}
	well := []observe.Group{group("stopped", 0, time.Hour, 0), group("burst", 1, 15*time.Second, 20), group("recovering", 1, time.Hour, 9000)}
	if found := fallingBehind(well); found != nil {
		t.Errorf("%+v", found)
	}
	if found := fmt.Sprint(fallingBehind(append(well, group("slow", 1, 40*time.Second, 20)))); !strings.Contains(found, "slow (40 s behind; 4,000/s in, 20/s out; falling behind)") {
		t.Error(found)
	}
}
