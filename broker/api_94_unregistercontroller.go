package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// UnregisterController, version 0: removes a node with only the controller role.
//
//   - meta.UnregisterController decides. A voter is refused with a message.
//   - A node with both roles has only the registration of its broker. UnregisterBroker removes it.
//   - Below meta.ControllerLevel the request is not forwarded, because the controller may not know it.

func (c *call) belowControllerLevel() bool { return c.node.image().Level() < meta.ControllerLevel }

func (h *controllerHalf) handleUnregisterController(c *call, req *wire.UnregisterControllerRequest) {
	decide := func(im *meta.Image, _ int64) ([]meta.Record, error) {
		if !c.allowedOnCluster(meta.OpAlter) {
			return nil, errClusterDenied
		}
		return meta.UnregisterController(im, req.ControllerID, h.quorum.Leader())
	}
	build := func(err error) response {
		resp := new(wire.UnregisterControllerResponse)
		resp.Default()
		resp.ErrorMessage = wire.Str("")
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = controllerError(err)
		}
		return resp
	}
	if !c.belowControllerLevel() {
		h.propose(c, decide, build)
		return
	}
	_, err := decide(h.image(), 0)
	if err == nil { // the node has never registered, and UnregisterBroker removes it
		err = meta.LevelTooLow(h.image().Level(), "UnregisterController")
	}
	c.respondWith(build(err))
}
