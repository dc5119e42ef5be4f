package broker

import (
	"slices"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// CreatePartitions, versions 0-3: adds partitions to topics. Their number cannot be reduced.
//
// Each topic is decided by itself, in meta.CreatePartitions, with the codes and messages of Kafka.
// The response is sent when the partitions are durable and this broker serves them.

func (h *controllerHalf) handleCreatePartitions(c *call, req *wire.CreatePartitionsRequest) {
	if len(req.Topics) > maxPartitions {
		c.fail(errTooManyResources)
		return
	}
	topics := make([]meta.MorePartitions, len(req.Topics))
	for i := range req.Topics {
		t := &req.Topics[i]
		topics[i] = meta.MorePartitions{Name: t.Name, Count: t.Count, Assigned: t.Assignments != nil}
		for _, a := range t.Assignments {
			topics[i].Assignments = append(topics[i].Assignments, a.BrokerIDs)
		}
	}
	var results []meta.TopicResult
	h.propose(c, func(im *meta.Image, now int64) (rs []meta.Record, err error) {
		may, denied := c.extendable(topics)
		mutations := c.mutationQuota(im, now, 3)
		may = slices.DeleteFunc(may, func(t meta.MorePartitions) bool {
			added := int(t.Count)
			if is := im.TopicByName(t.Name); is != nil {
				added = max(added-len(is.Partitions), 0)
			}
			if mutations.Accept(added) {
				return false
			}
			denied = append(denied, meta.TopicResult{Name: t.Name, Named: true, Code: wire.ThrottlingQuotaExceeded, Message: quotas.Exceeded})
			return true
		})
		c.throttle(mutations.Wait())
		rs, results = meta.CreatePartitions(im, may, member.Random64)
		results = append(results, denied...)
		if req.ValidateOnly {
			rs = nil
		}
		return rs, nil
	}, func(err error) response {
		if err != nil && results == nil { // the request was not decided
			for i := range topics {
				results = append(results, meta.TopicResult{Name: topics[i].Name})
			}
		}
		resp := new(wire.CreatePartitionsResponse)
		resp.Default()
		for i := range results {
			r, x := &results[i], resp.AddResult()
			if err != nil && r.Code == wire.None {
				r.Code, r.Message = member.Code(err), err.Error()
			}
			x.Name = r.Name
			x.ErrorCode = r.Code
			x.ErrorMessage = wire.StrOrNull(r.Message)
		}
		return resp
	})
}

// extendable separates the topics to which the client may add partitions from the others. A name
// that the request has twice is refused for that reason, as in Kafka.
func (c *call) extendable(topics []meta.MorePartitions) (may []meta.MorePartitions, denied []meta.TopicResult) {
	if !c.hasAuthorizer() {
		return topics, nil
	}
	times := map[string]int{}
	for i := range topics {
		times[topics[i].Name]++
	}
	for i := range topics {
		if name := topics[i].Name; times[name] > 1 || c.allowed(meta.OpAlter, meta.ACLTopic, name) {
			may = append(may, topics[i])
		} else {
			denied = append(denied, meta.TopicResult{Name: name, Named: true, Code: wire.TopicAuthorizationFailed})
		}
	}
	return may, denied
}
