package web

import (
	"sync"

	"github.com/millrace/millrace/internal/config"
)

// FollowListeners returns a func with the result of derive. It calls derive at its first use, and
// again after each change of the Kafka listeners.
func FollowListeners[T any](cfg *config.Config, derive func() T) func() T {
	var (
		mu      sync.Mutex
		derived bool
		from    *config.ListenerSet
		value   T
	)
	return func() T {
		mu.Lock()
		defer mu.Unlock()
		if now := config.ChangedListeners(cfg); !derived || now != from {
			derived = true
			from = now
			value = derive()
		}
		return value
	}
}
