package broker

import (
	"errors"
	"strconv"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// AlterConfigs, versions 0-2: replaces all settings of topics, brokers, subscriptions and groups.
// Settings that the request does not name return to their default.
//
//   - meta.AlterConfigs decides, with the codes and messages of Kafka. The response is sent when
//     the change is durable and in force.
//   - A resource that the request names twice is refused twice. Kafka 4.4 never responds to such a
//     request.

var errTooManyResources = errors.New("the request names too many topics or brokers")

func (h *controllerHalf) handleAlterConfigs(c *call, req *wire.AlterConfigsRequest) {
	if len(req.Resources) > maxPartitions {
		c.fail(errTooManyResources)
		return
	}
	h.alterConfigs(c, replacementsOf(req), req.ValidateOnly, func(results []meta.ResourceResult) response {
		resp := new(wire.AlterConfigsResponse)
		resp.Default()
		for _, r := range results {
			x := resp.AddResource()
			x.ResourceType, x.ResourceName = int8(r.Resource.Type), r.Resource.Name
			x.ErrorCode, x.ErrorMessage = r.Code, wire.StrOrNull(r.Message)
		}
		return resp
	})
}

// replacementsOf returns the changes of a request.
func replacementsOf(req *wire.AlterConfigsRequest) []meta.ResourceChange {
	changes := make([]meta.ResourceChange, len(req.Resources))
	for i := range req.Resources {
		r := &req.Resources[i]
		changes[i] = meta.ResourceChange{
			Resource: resourceOf(r.ResourceType, r.ResourceName), Replace: true, Changes: make([]meta.ConfigChange, len(r.Configs)),
		}
		for j, s := range r.Configs {
			changes[i].Changes[j] = meta.ConfigChange{Name: s.Name, Value: s.Value.Value, Null: !s.Value.Valid}
		}
	}
	return changes
}

func resourceOf(kind int8, name string) meta.Resource {
	return meta.Resource{Type: meta.ResourceType(kind), Name: name}
}

// alterConfigs decides on changed settings. It responds when they are in force, with the response
// that build makes of the results.
func (h *controllerHalf) alterConfigs(c *call, changes []meta.ResourceChange, validateOnly bool, build func([]meta.ResourceResult) response) {
	self := h.id
	if c.client.node {
		self = brokerNamed(changes) // the client has asked that broker, which forwards the request
	}
	var results []meta.ResourceResult
	h.propose(c, func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		// Permissions come first: the check of a value may tell about settings that the client may not see.
		may, denied := c.configurable(changes)
		rs, results = meta.AlterConfigs(im, may, self, h.settingsRules(c, im, brokerNamed(changes)))
		results = withDenied(results, denied)
		if validateOnly {
			rs = nil
		}
		return rs, nil
	}, func(err error) response {
		if err != nil {
			if results == nil { // the request was not decided
				for i := range changes {
					results = append(results, meta.ResourceResult{Resource: changes[i].Resource})
				}
			}
			for i := range results {
				if r := &results[i]; r.Code == wire.None {
					r.Code, r.Message = member.Refusal(err)
				}
			}
		}
		return build(results)
	})
}

// configurable returns the changes that the client may make, and an error for each of the others by
// its index in changes.
func (c *call) configurable(changes []meta.ResourceChange) (may []meta.ResourceChange, denied map[int]meta.ResourceResult) {
	if !c.hasAuthorizer() {
		return changes, nil
	}
	denied = map[int]meta.ResourceResult{}
	for i := range changes {
		r := changes[i].Resource
		if code := c.mayConfigure(meta.OpAlterConfigs, int8(r.Type), r.Name); code != wire.None {
			denied[i] = meta.ResourceResult{Resource: r, Code: code}
			if r.Type == meta.TopicResource { // Kafka has no message for the others
				denied[i] = meta.ResourceResult{Resource: r, Code: code, Message: code.Message()}
			}
		} else {
			may = append(may, changes[i])
		}
	}
	return may, denied
}

// withDenied puts the errors of configurable between the results of the other changes.
func withDenied(results []meta.ResourceResult, denied map[int]meta.ResourceResult) []meta.ResourceResult {
	if len(denied) == 0 {
		return results
	}
	all := make([]meta.ResourceResult, 0, len(results)+len(denied))
	for i := range cap(all) {
		if r, ok := denied[i]; ok {
			all = append(all, r)
		} else {
			all, results = append(all, results[0]), results[1:]
		}
	}
	return all
}

// brokerNamed returns the first broker whose settings are changed, or -1.
func brokerNamed(changes []meta.ResourceChange) int32 {
	for i := range changes {
		if r := &changes[i].Resource; r.Type == meta.BrokerResource && r.Name != "" {
			if id, err := strconv.ParseInt(r.Name, 10, 32); err == nil {
				return int32(id)
			}
		}
	}
	return -1
}
