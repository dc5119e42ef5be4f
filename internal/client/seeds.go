package client

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// seedPatience is the time that the other seeds get to accept a connection after one has responded.
const seedPatience = 100 * time.Millisecond

// probeSeeds begins to dial all seeds. The function that it returns waits a moment for the dials, and
// returns the seeds that have not accepted a connection.
//
// The client library sends some requests to each seed in turn, also after it knows the brokers, and does
// not repeat a failed FindCoordinator. So a seed that is down would make commands fail at random.
func probeSeeds(ctx context.Context, seeds []string) (down func() []string) {
	if len(seeds) < 2 {
		return func() []string { return nil }
	}
	ctx, cancel := context.WithCancel(ctx)
	failed := slices.Clone(seeds)
	var dials sync.WaitGroup
	for i, address := range seeds {
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(strings.Trim(address, "[]"), "9092")
		}
		dials.Go(func() {
			if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
				conn.Close()
				failed[i] = ""
			}
		})
	}
	return func() []string {
		defer cancel()
		defer time.AfterFunc(seedPatience, cancel).Stop()
		dials.Wait()
		return slices.DeleteFunc(failed, func(seed string) bool { return seed == "" })
	}
}
