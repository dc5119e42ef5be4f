package member

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
)

// UpdateEndpoints puts the listeners that are in force into the registration of this broker. done
// is called when this node has the new registration. It must not be called on an event loop, or
// before Join has returned.
func (br *Broker) UpdateEndpoints(done func(error)) {
	endpoints := br.self().Endpoints
	if !br.alone {
		if err := br.completeEndpoints(endpoints); err != nil {
			done(err)
			return
		}
	}
	was := br.image().Broker(br.id)
	if was == nil || was.Incarnation != br.o.Incarnation {
		done(nil) // the broker has been removed from the cluster
		return
	}
	// After a request without a result the controller may have endpoints that this node has not
	// seen.
	if slices.Equal(was.Endpoints, endpoints) && !br.endpointsUnknown.Load() {
		done(nil)
		return
	}
	change := &meta.EndpointChange{Broker: br.id, Epoch: was.Epoch, Endpoints: endpoints}
	br.endpointsUnknown.Store(true)
	br.client.askController(&controllerRequest{Endpoints: change}, func(b *controllerResponse) {
		br.endpointsUnknown.Store(b.err() != nil)
		done(b.err())
	})
}

// completeEndpoints gives each endpoint of a broker in a cluster a host.
func (br *Broker) completeEndpoints(endpoints []meta.Endpoint) error {
	for i, e := range endpoints {
		if e.Host == "" { // the other brokers have to tell clients this address
			endpoints[i].Host = br.hostForOthers(e.Name)
		}
		if e.Port == 0 {
			return fmt.Errorf("listener %s: port 0 is not allowed in a cluster, because the other brokers tell clients the port", e.Name)
		}
	}
	return nil
}
