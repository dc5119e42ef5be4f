package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// IncrementalAlterConfigs, versions 0-1: sets and removes single settings of topics, brokers,
// subscriptions and groups, and changes lists.
//
// It works like AlterConfigs. It also sets the log level of the broker that gets the request
// (loggers.go).

func (h *controllerHalf) handleIncrementalAlterConfigs(c *call, req *wire.IncrementalAlterConfigsRequest) {
	if len(req.Resources) > maxPartitions {
		c.fail(errTooManyResources)
		return
	}
	changes := make([]meta.ResourceChange, 0, len(req.Resources))
	for i := range req.Resources {
		if r := &req.Resources[i]; r.ResourceType != brokerLoggerResource {
			changes = append(changes, changeOf(r))
		}
	}
	loggers := h.logger.alter(c, req)
	build := func(decided []meta.ResourceResult) response {
		resp := new(wire.IncrementalAlterConfigsResponse)
		resp.Default()
		for i := range req.Resources {
			r, isLogger := loggers[i]
			if !isLogger {
				r, decided = decided[0], decided[1:]
			}
			x := resp.AddResource()
			x.ResourceType, x.ResourceName = int8(r.Resource.Type), r.Resource.Name
			x.ErrorCode, x.ErrorMessage = r.Code, wire.StrOrNull(r.Message)
		}
		return resp
	}
	if len(changes) == 0 {
		c.respondWith(build(nil))
		return
	}
	h.alterConfigs(c, changes, req.ValidateOnly, build)
}

// changeOf returns the change of one resource.
func changeOf(r *wire.IncrementalAlterConfigsRequestResource) meta.ResourceChange {
	change := meta.ResourceChange{Resource: resourceOf(r.ResourceType, r.ResourceName), Changes: make([]meta.ConfigChange, len(r.Configs))}
	for j, s := range r.Configs {
		change.Changes[j] = meta.ConfigChange{Op: meta.ConfigOp(s.ConfigOperation), Name: s.Name, Value: s.Value.Value, Null: !s.Value.Valid}
	}
	return change
}
