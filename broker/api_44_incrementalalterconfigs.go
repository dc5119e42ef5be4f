package broker

import (
	"fmt"
	"strconv"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// IncrementalAlterConfigs, versions 0-1: sets and removes single settings of topics and brokers,
// and changes lists.
//
// It works like AlterConfigs. The loggers of a broker have no levels that can be changed, so they
// get an error as unknown loggers.

func (n *Node) handleIncrementalAlterConfigs(c *call) {
	req := new(wire.IncrementalAlterConfigsRequest)
	if err := req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	if len(req.Resources) > maxPartitions {
		c.fail(errTooManyResources)
		return
	}
	changes := make([]meta.ResourceChange, 0, len(req.Resources))
	// Results for loggers; the others are decided later.
	results := make([]meta.ResourceResult, len(req.Resources))
	times := map[string]int{}
	for i := range req.Resources {
		if r := &req.Resources[i]; r.ResourceType == brokerLoggerResource {
			times[r.ResourceName]++
		}
	}
	for i := range req.Resources {
		r := &req.Resources[i]
		if r.ResourceType == brokerLoggerResource {
			results[i] = meta.ResourceResult{Resource: resourceOf(r.ResourceType, r.ResourceName), Code: wire.InvalidRequest, Message: "Each resource must appear at most once."}
			if code := c.mayConfigure(meta.OpAlterConfigs, r.ResourceType, r.ResourceName); code != wire.None {
				results[i].Code, results[i].Message = code, ""
			} else if times[r.ResourceName] == 1 {
				results[i].Code, results[i].Message = n.alterLoggers(r)
			}
			continue
		}
		changes = append(changes, changeOf(r))
	}
	n.alterConfigs(c, changes, req.ValidateOnly, func(decided []meta.ResourceResult) {
		resp := new(wire.IncrementalAlterConfigsResponse)
		resp.Default()
		for i := range results {
			r := &results[i]
			if req.Resources[i].ResourceType != brokerLoggerResource {
				r, decided = &decided[0], decided[1:]
			}
			x := resp.AddResource()
			x.ResourceType, x.ResourceName = int8(r.Resource.Type), r.Resource.Name
			x.ErrorCode, x.ErrorMessage = r.Code, wire.StrOrNull(r.Message)
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	})
}

// changeOf returns the change of one resource.
func changeOf(r *wire.IncrementalAlterConfigsRequestResource) meta.ResourceChange {
	change := meta.ResourceChange{Resource: resourceOf(r.ResourceType, r.ResourceName), Changes: make([]meta.ConfigChange, len(r.Configs))}
	for j, s := range r.Configs {
		change.Changes[j] = meta.ConfigChange{Op: meta.ConfigOp(s.ConfigOperation), Name: s.Name, Value: s.Value.Value, Null: !s.Value.Valid}
	}
	return change
}

// alterLoggers refuses changes of log levels, with Kafka's messages where it has one.
func (n *Node) alterLoggers(r *wire.IncrementalAlterConfigsRequestResource) (wire.Code, string) {
	id, err := strconv.ParseInt(r.ResourceName, 10, 32)
	switch {
	case err != nil:
		return wire.InvalidRequest, "Node id must be an integer, but it is: " + r.ResourceName
	case int32(id) != n.id:
		return wire.InvalidRequest, fmt.Sprintf("Unexpected node id. Expected %d, but received %d", n.id, id)
	}
	if len(r.Configs) == 0 {
		return wire.None, ""
	}
	switch first := &r.Configs[0]; meta.ConfigOp(first.ConfigOperation) {
	case meta.AppendConfig:
		return wire.InvalidRequest, "APPEND operation is not allowed for the BROKER_LOGGER resource"
	case meta.SubtractConfig:
		return wire.InvalidRequest, "SUBTRACT operation is not allowed for the BROKER_LOGGER resource"
	default:
		return wire.InvalidConfig, fmt.Sprintf("Logger %s does not exist!", first.Name)
	}
}
