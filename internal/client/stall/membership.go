package stall

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// askAfter is the silence after which the other brokers are asked, and the time between two
	// such rounds. An idle fetch takes half as long.
	askAfter = time.Second
	// askedBrokers is the number of brokers in a round. One of them may be the silent one.
	askedBrokers = 3
	// listLifetime limits the use of an answer, because a broker may return to the cluster.
	listLifetime = 3 * time.Second
	// unlistedSilence is the silence that is allowed at an address which the cluster does not list.
	// A bootstrap address may be such an address, and work.
	unlistedSilence = 250 * time.Millisecond
)

// membership has the running brokers, as a broker has last listed them.
type membership struct {
	askedAt   time.Time
	listedAt  time.Time
	addresses []string
}

// hasLeftLocked reports whether a silent broker is known to have left the cluster. If that is not
// known, it asks in the background. The client itself asks only after a request has failed.
func (m *Monitor) hasLeftLocked(address string, silent time.Duration) bool {
	if silent >= askAfter && time.Since(m.cluster.askedAt) >= askAfter && m.client != nil {
		m.cluster.askedAt = time.Now()
		go m.askAbout(m.client, address)
	}
	unlisted := time.Since(m.cluster.listedAt) < listLifetime && !slices.Contains(m.cluster.addresses, address)
	return unlisted && silent >= unlistedSilence+2*m.slowestConnect
}

// askAbout asks some brokers for the list of brokers, all at once, because any of them may be
// silent. The requests end at the latest when the client is closed.
func (m *Monitor) askAbout(client *kgo.Client, address string) {
	brokers := client.DiscoveredBrokers()
	if len(brokers) < 2 {
		return
	}
	rand.Shuffle(len(brokers), func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	for _, b := range brokers[:min(len(brokers), askedBrokers)] {
		go func() {
			addresses := m.listBrokers(b)
			if len(addresses) == 0 {
				return
			}
			m.mu.Lock()
			m.cluster.listedAt, m.cluster.addresses = time.Now(), addresses
			m.mu.Unlock()
			if !slices.Contains(addresses, address) {
				client.ForceMetadataRefresh()
			}
		}()
	}
}

// listBrokers returns the addresses of the running brokers, or nil if b does not respond.
func (m *Monitor) listBrokers(b *kgo.Broker) (addresses []string) {
	ctx, cancel := context.WithTimeout(context.Background(), min(m.silence, listLifetime))
	defer cancel()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
	response, err := request.RequestWith(ctx, b)
	if err != nil {
		return nil
	}
	for _, listed := range response.Brokers {
		addresses = append(addresses, joinAddress(listed.Host, listed.Port))
	}
	return addresses
}
