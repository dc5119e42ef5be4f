package config

import "testing"

func TestInternalTopicsWaitForTheBrokersThatMayCome(t *testing.T) {
	for layout, c := range map[string]struct{ named, controllers, brokers, want int }{
		"a single node":                          {1, 0, 1, 1},
		"the first of three nodes":               {3, 0, 1, 3},
		"two brokers and a tiebreaker":           {3, 1, 1, 2},
		"two controllers and a combined node":    {3, 2, 1, 3},
		"three controllers, of which one is new": {3, 2, 2, 3},
		"three controllers":                      {3, 3, 1, 3},
		"one controller and four brokers":        {1, 1, 4, 4},
	} {
		if got := MostInternalReplicas(c.named, c.controllers, c.brokers); got != c.want {
			t.Errorf("%s: %d replicas, want %d", layout, got, c.want)
		}
	}
}
