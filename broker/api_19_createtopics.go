package broker

import (
	"slices"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// CreateTopics, versions 2-7.
//
//   - Each topic is decided by itself, in meta.CreateTopics, with the codes and messages of Kafka.
//   - The response is sent when the topics are durable and this broker serves them, so the client
//     can use them at once. Kafka may respond earlier. It refuses a time-out of 0, which is served
//     here like any other.
//   - From version 5 on, the configs in the response are never null, because Kafka's own admin
//     client fails on null.

func (h *controllerHalf) handleCreateTopics(c *call, req *wire.CreateTopicsRequest) {
	var results []meta.TopicResult
	decide := func(im *meta.Image, now int64) (rs []meta.Record, err error) {
		topics, denied := c.creatable(newTopics(req))
		mutations, rules := c.mutationQuota(im, now, 6), h.member.Controller.Rules()
		topics = slices.DeleteFunc(topics, func(t meta.NewTopic) bool {
			if mutations.Accept(int(t.PartitionCount(rules))) {
				return false
			}
			denied = append(denied, meta.TopicResult{Name: t.Name, Named: true, Code: wire.ThrottlingQuotaExceeded, Message: quotas.Exceeded})
			return true
		})
		c.throttle(mutations.Wait())
		rs, results = meta.CreateTopics(im, topics, rules, member.Random64)
		results = append(results, denied...)
		if req.ValidateOnly {
			rs = nil
		}
		return rs, nil
	}
	build := func(err error) response {
		if err != nil {
			if results == nil { // the request was not decided
				for i := range req.Topics {
					results = append(results, meta.TopicResult{Name: req.Topics[i].Name})
				}
			}
			code, message := member.Refusal(err)
			for i := range results {
				if r := &results[i]; r.Code == wire.None {
					*r = meta.TopicResult{Name: r.Name, Code: code, Message: message}
				}
			}
		}
		return createTopicsResponse(c, results)
	}
	// The settings of thousands of topics would delay the quorum, and fill its memory of responses.
	complete := func(resp response) { h.addTopicSettings(req, resp.(*wire.CreateTopicsResponse)) }
	h.proposeWith(c, oneProposal(decide), responder{build: build, complete: complete, blank: new(wire.CreateTopicsResponse)})
}

// creatable separates the topics that the client may create from the others. A name that the request
// has twice is refused for that reason, as in Kafka.
func (c *call) creatable(topics []meta.NewTopic) (may []meta.NewTopic, denied []meta.TopicResult) {
	if !c.hasAuthorizer() || c.allowedSilently(meta.OpCreate, meta.ACLCluster, meta.ClusterName) {
		return topics, nil
	}
	times := map[string]int{}
	for i := range topics {
		times[topics[i].Name]++
	}
	for i := range topics {
		if name := topics[i].Name; times[name] > 1 || name == meta.MetadataTopic || c.allowed(meta.OpCreate, meta.ACLTopic, name) {
			may = append(may, topics[i])
		} else {
			denied = append(denied, meta.TopicResult{Name: name, Named: true, Code: wire.TopicAuthorizationFailed, Message: "Authorization failed."})
		}
	}
	return may, denied
}

func newTopics(req *wire.CreateTopicsRequest) []meta.NewTopic {
	topics := make([]meta.NewTopic, len(req.Topics))
	for i := range req.Topics {
		t := &req.Topics[i]
		topics[i] = meta.NewTopic{Name: t.Name, Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
		for _, a := range t.Assignments {
			topics[i].Assignments = append(topics[i].Assignments, meta.Assignment{Partition: a.PartitionIndex, Replicas: a.BrokerIDs})
		}
		for _, s := range t.Configs {
			topics[i].Configs = append(topics[i].Configs, meta.ConfigValue{Name: s.Name, Value: s.Value.Value, Null: !s.Value.Valid})
		}
	}
	return topics
}

// createTopicsResponse returns the response without the settings of the topics.
func createTopicsResponse(c *call, results []meta.TopicResult) *wire.CreateTopicsResponse {
	resp := new(wire.CreateTopicsResponse)
	resp.Default()
	for i := range results {
		r, t := &results[i], resp.AddTopic()
		t.Name = r.Name
		t.ErrorCode = r.Code
		t.ErrorMessage = wire.StrOrNull(r.Message)
		if r.Code != wire.None {
			continue
		}
		if !c.allowedSilently(meta.OpDescribeConfigs, meta.ACLTopic, r.Name) {
			t.TopicID, t.TopicConfigErrorCode = r.ID, wire.TopicAuthorizationFailed
			continue
		}
		t.TopicID = r.ID
		t.NumPartitions = r.Partitions
		t.ReplicationFactor = r.ReplicationFactor
	}
	return resp
}

// addTopicSettings adds the settings of the created topics that the client may see.
func (h *controllerHalf) addTopicSettings(req *wire.CreateTopicsRequest, resp *wire.CreateTopicsResponse) {
	asked := make(map[string]*wire.CreateTopicsRequestTopic, len(req.Topics))
	for i := range req.Topics {
		asked[req.Topics[i].Name] = &req.Topics[i]
	}
	shared := map[string][]wire.CreateTopicsResponseConfig{} // by settingsKey
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.Configs = []wire.CreateTopicsResponseConfig{}
		if t.ErrorCode != wire.None || t.TopicConfigErrorCode != wire.None || asked[t.Name] == nil {
			continue
		}
		overrides := map[string]string{}
		for _, s := range asked[t.Name].Configs {
			overrides[s.Name] = s.Value.Value
		}
		key := settingsKey(overrides, nil)
		if configs, ok := shared[key]; ok {
			t.Configs = configs
			continue
		}
		for _, e := range h.config.EffectiveTopic(overrides) {
			s := t.AddConfig()
			s.Name = e.Name
			s.Value = entryValue(e)
			s.ReadOnly = e.ReadOnly
			s.ConfigSource = int8(e.Source)
			s.IsSensitive = e.Sensitive
		}
		shared[key] = t.Configs
	}
}

func entryValue(e config.Entry) wire.NullString {
	if e.Null {
		return wire.NullString{}
	}
	return wire.Str(e.Value)
}
