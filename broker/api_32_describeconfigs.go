package broker

import (
	"fmt"
	"maps"
	"slices"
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
	d := configsBuilder{node: n, call: c, synonyms: req.IncludeSynonyms, docs: req.IncludeDocumentation, topics: map[string]describedConfigs{}}
	d.resp.Default()
	d.resp.Results = make([]wire.DescribeConfigsResponseResult, 0, len(req.Resources))
	for i := range req.Resources {
		d.describe(&req.Resources[i])
	}
	c.respondLong(&d.resp, d.encoded)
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
	size           int            // work so far, as the approximate bytes of a response with all settings
	encoded        int            // approximate size of the response in bytes
	broker         []config.Entry // the settings of this broker, after their first use
	// topics has the described settings by settingsKey. Most topics have the same ones, so their
	// results share a slice.
	topics map[string]describedConfigs
}

// describedConfigs has the requested settings of a resource.
type describedConfigs struct {
	configs []wire.DescribeConfigsResponseConfig
	all     int // number of settings, including those that are not requested
	size    int // approximate size in bytes
}

// settingsKey returns the same text for the same settings and the same requested names.
func settingsKey(set map[string]string, requested []string) string {
	if len(set) == 0 && len(requested) == 0 {
		return ""
	}
	var key []byte
	for _, name := range slices.Sorted(maps.Keys(set)) {
		key = append(strconv.AppendQuote(key, name), '=')
		key = strconv.AppendQuote(key, set[name])
	}
	for _, name := range requested {
		key = strconv.AppendQuote(key, name)
	}
	return string(key)
}

func (d *configsBuilder) describe(resource *wire.DescribeConfigsRequestResource) {
	result := d.resp.AddResult()
	d.size += 16 + len(resource.ResourceName)
	d.encoded += 16 + len(resource.ResourceName)
	result.ResourceType, result.ResourceName = resource.ResourceType, resource.ResourceName
	if d.size > maxConfigsResponse {
		result.ErrorCode, result.ErrorMessage = wire.PolicyViolation, wire.Str("The response would be too large: request fewer resources at a time.")
		return
	}
	if code := d.call.mayConfigure(meta.OpDescribeConfigs, resource.ResourceType, resource.ResourceName); code != wire.None {
		result.ErrorCode, result.ErrorMessage = code, wire.Str(code.Message())
		return
	}
	described, err := d.resource(resource)
	if err != nil {
		result.ErrorCode, result.ErrorMessage = err.code, wire.Str(err.text)
		return
	}
	result.ErrorMessage = wire.Str("") // as in Kafka
	result.Configs = described.configs
	d.size += described.size + 16*described.all // also counts the work for settings that are not requested
	d.encoded += described.size
}

// resource returns the requested settings of a resource.
func (d *configsBuilder) resource(r *wire.DescribeConfigsRequestResource) (describedConfigs, *refusal) {
	if r.ResourceType != topicResource {
		entries, err := d.entries(r.ResourceType, r.ResourceName)
		return d.requested(entries, r.ConfigurationKeys), err
	}
	if reason := meta.CheckName(r.ResourceName); reason != "" {
		return describedConfigs{}, &refusal{wire.InvalidTopicException, reason}
	}
	t := d.node.image().TopicByName(r.ResourceName)
	if t == nil {
		return describedConfigs{}, &refusal{wire.UnknownTopicOrPartition, ""}
	}
	key := settingsKey(t.Config, r.ConfigurationKeys)
	described, ok := d.topics[key]
	if !ok {
		described = d.requested(d.node.config.DescribeTopic(t.Config), r.ConfigurationKeys)
		d.topics[key] = described
	}
	return described, nil
}

// requested converts the entries with the given names, or all without names.
func (d *configsBuilder) requested(entries []config.Entry, names []string) describedConfigs {
	described := describedConfigs{all: len(entries)}
	wanted := make(map[string]bool, len(names))
	for _, name := range names {
		wanted[name] = true
	}
	if len(names) == 0 {
		described.configs = make([]wire.DescribeConfigsResponseConfig, 0, len(entries))
	}
	for i := range entries {
		if len(names) == 0 || wanted[entries[i].Name] {
			d.add(&described, &entries[i])
		}
	}
	return described
}

func (d *configsBuilder) add(to *describedConfigs, e *config.Entry) {
	s := wire.DescribeConfigsResponseConfig{
		Name: e.Name, Value: entryValue(*e), ReadOnly: e.ReadOnly, ConfigSource: int8(e.Source), IsSensitive: e.Sensitive, ConfigType: int8(e.Type),
	}
	to.size += 16 + len(e.Name) + len(e.Value)
	if d.docs {
		s.Documentation = wire.Str(e.Doc)
		to.size += len(e.Doc)
	}
	if d.synonyms {
		for _, from := range e.Synonyms {
			y := s.AddSynonym()
			y.Name, y.Source = from.Name, int8(from.Source)
			if !from.Null {
				y.Value = wire.Str(from.Value)
			}
			to.size += 8 + len(from.Name) + len(from.Value)
		}
	}
	to.configs = append(to.configs, s)
}

// entries returns the settings of a resource other than a topic, in the order of their names.
func (d *configsBuilder) entries(kind int8, name string) ([]config.Entry, *refusal) {
	n := d.node
	switch kind {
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
