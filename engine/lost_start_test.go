package engine

import (
	"fmt"
	"slices"
	"testing"
)

func TestTheLossesOfAnEarlierReleaseStayAsTheyAre(t *testing.T) {
	earlier, key := fmt.Sprintf("version: 0\nlost: \"t-0\" %s 0 4\n", testID), lossKey{"t-0", testID}
	for content, start := range map[string]int64{earlier: 0, earlier + fmt.Sprintf("start: \"t-0\" %s 4\n", testID): 4} {
		losses, starts := parseLosses([]byte(content))
		if !slices.Equal(losses[key], []Loss{{0, 4}}) || starts[key] != start || string(encodeLosses(losses, starts)) != content {
			t.Errorf("%q gives %v and %v", content, losses, starts)
		}
	}
}
