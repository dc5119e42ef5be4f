package client

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// firstSeedPatience is the longest time for which a command waits only for its first broker.
const firstSeedPatience = time.Second

// ping waits for an answer of any broker. Client.Ping asks them in turn, so a machine that is off or
// frozen would use up the time-out. After a moment ping therefore asks the others, too.
func (f *Flags) ping(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	inTurn, answered := make(chan error, 1), make(chan int, len(f.Brokers))
	go func() { inTurn <- client.Ping(ctx) }()
	select {
	case err := <-inTurn:
		return err
	case <-time.After(min(firstSeedPatience, f.Timeout/4)):
	}
	for i, seed := range client.SeedBrokers()[1:] {
		go func() {
			request := kmsg.NewPtrMetadataRequest()
			request.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
			if _, err := seed.Request(ctx, request); err == nil {
				answered <- i + 1
			}
		}()
	}
	select {
	case err := <-inTurn:
		return err
	case i := <-answered:
		if err := client.UpdateSeedBrokers(f.Brokers[i:]...); err != nil {
			return err
		}
		return client.Ping(ctx) // it also gives the client the list of brokers
	}
}
