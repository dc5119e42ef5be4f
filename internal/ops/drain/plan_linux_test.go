package drain

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/client"
)

func TestTheLongestMovableNameIsThatOfTheBroker(t *testing.T) {
	for length := 200; length < 250; length++ {
		name := client.PartitionName{Topic: strings.Repeat("t", length), Partition: 12}
		if got := movable(name); got != engine.Movable(name.Topic, name.Partition) {
			t.Errorf("a topic of %d characters: %t", length, got)
		}
	}
}
