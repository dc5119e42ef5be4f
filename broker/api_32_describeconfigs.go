package broker

import (
	"fmt"
	"strconv"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeConfigs, versions 1-4: the current settings of topics, brokers, subscriptions and groups,
// with the source of each value.
//
//   - Without names, null or an empty list, the response has all settings. Unknown names are
//     ignored.
//   - Only the broker itself knows its settings, so the request must go to that broker. The broker
//     "" stands for the defaults of all brokers that were set at run time.
//   - A response has at most about 32 MiB. Resources beyond that are refused, and the client can
//     ask for them again.
//   - A subscription that does not exist has the defaults.
//   - A broker has one logger, root (loggers.go).

const (
	topicResource        = 2
	brokerResource       = 4
	brokerLoggerResource = 8
	subscriptionResource = 16
	groupResource        = 32
)

// maxConfigsResponse limits the response in bytes, and the work for it. Eight bytes of a request
// can ask for 350 settings with their documentation.
const maxConfigsResponse = 32 << 20

func (n *Node) handleDescribeConfigs(c *call, req *wire.DescribeConfigsRequest) {
	// A request may name thousands of resources with 350 settings each, so it is not processed on
	// the event loop.
	n.workers.Check.Go(func() {
		d := configsBuilder{node: n, call: c, synonyms: req.IncludeSynonyms, docs: req.IncludeDocumentation}
		d.resp.Default()
		for i := range req.Resources {
			d.describe(&req.Resources[i])
		}
		c.respond(func(dst []byte) []byte { return d.resp.Append(c.header.Version, dst) })
	})
}

// mayConfigure returns an error code if the client may not see or change the settings of a
// resource. Brokers and their loggers belong to the cluster, and so do the subscriptions to client
// metrics.
func (c *call) mayConfigure(op meta.ACLOperation, kind int8, name string) wire.Code {
	switch {
	case kind == topicResource && !c.allowed(op, meta.ACLTopic, name):
		return wire.TopicAuthorizationFailed
	case kind == groupResource && !c.allowed(op, meta.ACLGroup, name):
		return wire.GroupAuthorizationFailed
	case kind != topicResource && kind != groupResource && !c.allowedOnCluster(op):
		return wire.ClusterAuthorizationFailed
	}
	return wire.None
}

// configsBuilder builds a response.
type configsBuilder struct {
	node           *Node
	call           *call
	synonyms, docs bool // the client has requested synonyms, or documentation
	resp           wire.DescribeConfigsResponse
	size           int            // approximate size in bytes
	broker         []config.Entry // the settings of this broker, after their first use
}

func (d *configsBuilder) describe(resource *wire.DescribeConfigsRequestResource) {
	result := d.resp.AddResult()
	d.size += 16 + len(resource.ResourceName)
	result.ResourceType, result.ResourceName = resource.ResourceType, resource.ResourceName
	if d.size > maxConfigsResponse {
		result.ErrorCode, result.ErrorMessage = wire.PolicyViolation, wire.Str("The response would be too large: request fewer resources at a time.")
		return
	}
	if code := d.call.mayConfigure(meta.OpDescribeConfigs, resource.ResourceType, resource.ResourceName); code != wire.None {
		result.ErrorCode, result.ErrorMessage = code, wire.Str(code.Message())
		return
	}
	entries, err := d.entries(resource.ResourceType, resource.ResourceName)
	if err != nil {
		result.ErrorCode, result.ErrorMessage = err.code, wire.Str(err.text)
		return
	}
	result.ErrorMessage = wire.Str("") // as in Kafka
	d.size += 16 * len(entries)        // also counts the work for settings that are not requested
	var wanted map[string]bool
	if len(resource.ConfigurationKeys) > 0 {
		wanted = make(map[string]bool, len(resource.ConfigurationKeys))
		for _, key := range resource.ConfigurationKeys {
			wanted[key] = true
		}
	}
	for i := range entries {
		if wanted == nil || wanted[entries[i].Name] {
			d.add(result, &entries[i])
		}
	}
}

func (d *configsBuilder) add(result *wire.DescribeConfigsResponseResult, e *config.Entry) {
	s := result.AddConfig()
	s.Name = e.Name
	s.Value = entryValue(*e)
	s.ReadOnly = e.ReadOnly
	s.ConfigSource = int8(e.Source)
	s.IsSensitive = e.Sensitive
	s.ConfigType = int8(e.Type)
	d.size += 16 + len(e.Name) + len(e.Value)
	if d.docs {
		s.Documentation = wire.Str(e.Doc)
		d.size += len(e.Doc)
	}
	if !d.synonyms {
		return
	}
	for _, from := range e.Synonyms {
		y := s.AddSynonym()
		y.Name, y.Source = from.Name, int8(from.Source)
		if !from.Null {
			y.Value = wire.Str(from.Value)
		}
		d.size += 8 + len(from.Name) + len(from.Value)
	}
}

// entries returns the settings of a resource in the order of their names.
func (d *configsBuilder) entries(kind int8, name string) ([]config.Entry, *refusal) {
	n := d.node
	switch kind {
	case topicResource:
		if reason := meta.CheckName(name); reason != "" {
			return nil, &refusal{wire.InvalidTopicException, reason}
		}
		t := n.image().TopicByName(name)
		if t == nil {
			return nil, &refusal{wire.UnknownTopicOrPartition, ""}
		}
		return n.config.DescribeTopic(t.Config), nil
	case subscriptionResource:
		if name == "" {
			return nil, &refusal{wire.InvalidRequest, "Client metrics subscription name must not be empty"}
		}
		return config.DescribeSubscription(n.image().Config(resourceOf(kind, name))), nil
	case groupResource:
		if name == "" {
			return nil, &refusal{wire.InvalidRequest, "Group name must not be empty"}
		}
		return groupConfig(n.config, n.image(), name).Describe(), nil
	case brokerResource:
		if name == "" {
			return n.config.DescribeDefault(), nil
		}
		id, err := strconv.ParseInt(name, 10, 32)
		switch {
		case err != nil:
			return nil, &refusal{wire.InvalidRequest, fmt.Sprintf("Broker id must be an integer, but it is: %s", name)}
		case int32(id) != n.id:
			return nil, &refusal{wire.InvalidRequest, fmt.Sprintf("Unexpected broker id, expected %d or empty string, but received %d", n.id, id)}
		}
		if d.broker == nil {
			d.broker = n.config.Describe()
			n.broker.schemas.announcePort(d.broker)
		}
		return d.broker, nil
	case brokerLoggerResource:
		if name == "" {
			return nil, &refusal{wire.InvalidRequest, "Broker id must not be empty"}
		}
		id, err := strconv.ParseInt(name, 10, 32)
		switch {
		case err != nil:
			return nil, &refusal{wire.InvalidRequest, fmt.Sprintf("Broker id must be an integer, but it is: %s", name)}
		case int32(id) != n.id:
			return nil, &refusal{wire.InvalidRequest, fmt.Sprintf("Unexpected broker id, expected %d but received %d", n.id, id)}
		}
		return n.logger.entries(), nil
	}
	return nil, &refusal{wire.InvalidRequest, wire.InvalidRequest.Message()}
}
