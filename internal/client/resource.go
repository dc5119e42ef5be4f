package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/config"
)

// Resource is an entity with settings, such as a topic or a broker.
type Resource struct {
	Kind kmsg.ConfigResourceType
	Name string
}

var resourceKinds = []struct {
	word string
	kind kmsg.ConfigResourceType
}{
	{"topic", kmsg.ConfigResourceTypeTopic},
	{"broker", kmsg.ConfigResourceTypeBroker},
	{"group", kmsg.ConfigResourceTypeGroupConfig},
	{"client-metrics", kmsg.ConfigResourceTypeClientMetrics},
	{"broker-logger", kmsg.ConfigResourceTypeBrokerLogger},
}

// ParseResource parses the notation of Resource.String.
func ParseResource(text string) (Resource, error) {
	if text == "brokers" {
		return Resource{kmsg.ConfigResourceTypeBroker, ""}, nil
	}
	word, name, ok := strings.Cut(text, "/")
	if ok && name != "" {
		for _, k := range resourceKinds {
			if k.word != word {
				continue
			}
			if _, err := strconv.ParseInt(name, 10, 32); err != nil && strings.HasPrefix(word, "broker") {
				return Resource{}, fmt.Errorf("%s: use the id of the broker, as in %s/1", text, word)
			}
			return Resource{k.kind, name}, nil
		}
	}
	return Resource{}, fmt.Errorf("%q is not a resource: expected topic/NAME, broker/ID, brokers, group/NAME, client-metrics/NAME or broker-logger/ID", text)
}

func (r Resource) String() string {
	if r.Kind == kmsg.ConfigResourceTypeBroker && r.Name == "" {
		return "brokers"
	}
	for _, k := range resourceKinds {
		if k.kind == r.Kind {
			return k.word + "/" + r.Name
		}
	}
	return r.Name
}

// OwnSource returns the source of the values that are set on the resource itself.
func (r Resource) OwnSource() string {
	switch r.Kind {
	case kmsg.ConfigResourceTypeTopic:
		return kmsg.ConfigSourceDynamicTopicConfig.String()
	case kmsg.ConfigResourceTypeBrokerLogger:
		return kmsg.ConfigSourceDynamicBrokerLoggerConfig.String()
	case kmsg.ConfigResourceTypeGroupConfig:
		return kmsg.ConfigSourceGroupConfig.String()
	case kmsg.ConfigResourceTypeClientMetrics:
		return kmsg.ConfigSourceClientMetricsConfig.String()
	}
	if r.Name == "" {
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig.String()
	}
	return kmsg.ConfigSourceDynamicBrokerConfig.String()
}

// Setting is one setting of a resource, as the broker returns it.
type Setting struct {
	Name      string  `json:"name"`
	Value     *string `json:"value"` // null if there is no value or it is secret
	Source    string  `json:"source"`
	Default   *string `json:"default"`
	Type      string  `json:"type"`
	ReadOnly  bool    `json:"read_only"`
	Sensitive bool    `json:"sensitive"`
	InFile    *string `json:"-"` // the value in the configuration file of a broker, or nil
}

// Own reports whether the value is not the default of Kafka.
func (s Setting) Own() bool { return s.Source != "DEFAULT_CONFIG" }

// Display returns the value as DisplayValue formats it.
func (s Setting) Display() string { return DisplayValue(s.Value, s.Sensitive) }

// DisplayValue formats the value of a setting. It hides a sensitive one.
func DisplayValue(value *string, sensitive bool) string {
	switch {
	case sensitive:
		return "(hidden)"
	case value == nil:
		return "(none)"
	}
	return *value
}

// From returns a short name of the source.
func (s Setting) From() string {
	return strings.ToLower(strings.TrimSuffix(s.Source, "_CONFIG"))
}

// Settings returns the settings of a resource, sorted by name.
func (cl *Cluster) Settings(ctx context.Context, r Resource) ([]Setting, error) {
	if err := cl.CheckBrokerExists(ctx, r); err != nil {
		return nil, err
	}
	return cl.SettingsFrom(ctx, cl.Raw, r)
}

// SettingsFrom is Settings with a request to a certain broker.
func (cl *Cluster) SettingsFrom(ctx context.Context, broker kmsg.Requestor, r Resource) ([]Setting, error) {
	request := SettingsRequest([]Resource{r})
	request.IncludeSynonyms = true
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	if len(response.Resources) != 1 {
		return nil, fmt.Errorf("%s: the response of the broker does not contain it", r)
	}
	described := response.Resources[0]
	if err := kerr.ErrorForCode(described.ErrorCode); err != nil {
		return nil, cl.ResourceError(ctx, r, err, described.ErrorMessage)
	}
	settings := []Setting{}
	for _, c := range described.Configs {
		s := Setting{c.Name, c.Value, c.Source.String(), nil, strings.ToLower(c.ConfigType.String()), c.ReadOnly, c.IsSensitive, nil}
		if c.Source == kmsg.ConfigSourceDefaultConfig {
			s.Default = c.Value
		}
		for _, synonym := range c.ConfigSynonyms {
			if synonym.Source == kmsg.ConfigSourceStaticBrokerConfig && synonym.Name == c.Name {
				s.InFile = synonym.Value
			}
			if synonym.Source == kmsg.ConfigSourceDefaultConfig && synonym.Value != nil && s.Default == nil {
				s.Default = InUnitOf(c.Name, synonym.Name, *synonym.Value)
			}
		}
		if s.Default == nil && r.Kind == kmsg.ConfigResourceTypeTopic {
			s.Default = topicDefault(c.Name)
		}
		settings = append(settings, s)
	}
	slices.SortFunc(settings, func(a, b Setting) int { return strings.Compare(a.Name, b.Name) })
	return settings, nil
}

// ValueOf returns the value of one setting. It returns "" if the resource does not have it, or if
// the settings cannot be read.
func (cl *Cluster) ValueOf(ctx context.Context, r Resource, name string) string {
	settings, _ := cl.Settings(ctx, r) // after an error the list is empty
	if at := slices.IndexFunc(settings, func(s Setting) bool { return s.Name == name }); at >= 0 {
		return OrEmpty(settings[at].Value)
	}
	return ""
}

// topicDefault returns Kafka's default of a topic setting. Brokers do not return it if the default
// comes from a broker setting with another unit.
func topicDefault(name string) *string {
	for _, s := range config.Topic {
		if s.Name == name && !s.Null {
			return &s.Default
		}
	}
	return nil
}

// InUnitOf converts the default of a broker setting to the unit of the topic setting, for example
// from log.retention.hours to retention.ms.
func InUnitOf(name, synonym, value string) *string {
	if !strings.HasSuffix(name, ".ms") {
		return &value
	}
	for unit, factor := range map[string]int64{".minutes": 60_000, ".hours": 3_600_000} {
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && strings.HasSuffix(synonym, unit) {
			value = strconv.FormatInt(n*factor, 10)
			break
		}
	}
	return &value
}

// CheckBrokerExists returns an error if the broker of the resource is not in the cluster, because
// the client would wait for it.
func (cl *Cluster) CheckBrokerExists(ctx context.Context, r Resource) error {
	if (r.Kind != kmsg.ConfigResourceTypeBroker && r.Kind != kmsg.ConfigResourceTypeBrokerLogger) || r.Name == "" {
		return nil
	}
	ids, err := cl.BrokerIDs(ctx)
	if err != nil || slices.Contains(ids, r.Name) {
		return err
	}
	if _, all, err := cl.AllBrokers(ctx); err == nil {
		named := func(id int32) bool { return fmt.Sprint(id) == r.Name }
		if slices.ContainsFunc(all, func(b BrokerState) bool { return named(b.ID) }) {
			return NewError(BrokerDown, "broker_away", "broker %s does not run, and only this broker can return its settings (running: %s)",
				r.Name, strings.Join(ids, ", "))
		}
		switch u := cl.Unlisted(ctx, all); {
		case slices.ContainsFunc(u.Brokers(), named):
			return LacksListener(u.Brokers()...)
		case slices.ContainsFunc(u.Controllers, named):
			return NewError(UnknownBroker, "unknown_broker", "node %s has only the controller role, and this command cannot reach its settings (brokers: %s)",
				r.Name, strings.Join(ids, ", "))
		}
	}
	return NewError(UnknownBroker, "unknown_broker", "broker %s does not exist (the cluster has %s)", r.Name, strings.Join(ids, ", "))
}

// ResourceError returns the error of the broker about a resource, with its name.
func (cl *Cluster) ResourceError(ctx context.Context, r Resource, err error, message *string) error {
	if err == kerr.UnknownTopicOrPartition && r.Kind == kmsg.ConfigResourceTypeTopic {
		return cl.NoSuchTopic(ctx, r.Name)
	}
	return Classify(err).WithMessage("%s: %s", r, KafkaError(err, OrEmpty(message)))
}
