package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// UnregisterBroker, version 0: removes a broker that will not return.
//
//   - meta.UnregisterBroker decides. A running broker is refused with a message, unless it is
//     cordoned and has neither replicas nor a vote. Kafka unregisters any running broker, and its
//     partitions are then unavailable until it is restarted.
//   - The message of a successful response is empty, not null, as in Kafka.

func (h *controllerHalf) handleUnregisterBroker(c *call, req *wire.UnregisterBrokerRequest) {
	h.propose(c, func(im *meta.Image, _ int64) ([]meta.Record, error) {
		if !c.allowedOnCluster(meta.OpAlter) {
			return nil, errClusterDenied
		}
		return meta.UnregisterBroker(im, req.BrokerID, h.member.Controller.Rules())
	}, func(err error) response {
		resp := new(wire.UnregisterBrokerResponse)
		resp.Default()
		resp.ErrorMessage = wire.Str("")
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = controllerError(err)
		}
		return resp
	})
}
