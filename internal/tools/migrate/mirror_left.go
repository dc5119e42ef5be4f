package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/meta"
)

// LeftBehind is one kind of thing that the source has and the copy lacks.
type LeftBehind struct {
	Kind  string   `json:"kind"`
	Count int      `json:"count"`
	Names []string `json:"names"` // Names are sorted, and limited to maxNames.
	// Unknown is the reason why the source could not be asked. The count is then 0.
	Unknown string `json:"unknown,omitempty"`
	Remedy  string `json:"remedy"`

	noun string
}

const (
	maxNames      = 1000
	maxNamesShown = 5
)

// String returns one line for a person.
func (l LeftBehind) String() string {
	if l.Unknown != "" {
		return fmt.Sprintf("perhaps %ss, which the source has not listed: %s", l.noun, text.Printable(l.Unknown))
	}
	names := strings.Join(l.Names[:min(len(l.Names), maxNamesShown)], ", ")
	if l.Count > maxNamesShown {
		names += ", ..."
	}
	return fmt.Sprintf("%s (%s); %s", text.Counted(l.Count, l.noun), text.Printable(names), l.Remedy)
}

// leftKinds has the things that a mirror does not copy. A source that lacks the API has none.
var leftKinds = []struct {
	kind, noun, remedy string
	api                kmsg.Key
	list               func(*Mirror, context.Context) ([]string, error)
}{
	{"topics", "topic", "--topic has not named them, and the offsets of groups are in " + meta.OffsetsTopic, kmsg.Metadata, (*Mirror).otherTopics},
	{"replicas", "replicated topic", "the copy has one replica, and millrace cluster move adds more", kmsg.Metadata, (*Mirror).replicatedTopics},
	{"users", "SCRAM user", "create them with millrace user add", kmsg.DescribeUserSCRAMCredentials, (*Mirror).sourceUsers},
	{"acls", "ACL", "create them with millrace acl add", kmsg.DescribeACLs, (*Mirror).sourceACLs},
	{"quotas", "quota", "create them with millrace quota set", kmsg.DescribeClientQuotas, (*Mirror).sourceQuotas},
	{"subscriptions", "telemetry subscription", "create them with kafka-client-metrics.sh", kmsg.ListConfigResources, (*Mirror).sourceSubscriptions},
	{"broker_settings", "broker setting", "give the server those that you need", kmsg.DescribeConfigs, (*Mirror).sourceBrokerSettings},
}

// LeftBehind asks the source for the things that the copy lacks. A failed request becomes an entry
// with its reason, because the records are copied nevertheless. It is called when Run has returned.
func (m *Mirror) LeftBehind(ctx context.Context) []LeftBehind {
	versions, versionsErr := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, m.options.Source)
	all := make([]LeftBehind, len(leftKinds))
	var requests sync.WaitGroup
	for i, kind := range leftKinds {
		left := &all[i]
		*left = LeftBehind{Kind: kind.kind, Names: []string{}, Remedy: kind.remedy, noun: kind.noun}
		if versionsErr != nil {
			left.Unknown = versionsErr.Error()
			continue
		}
		if !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == int16(kind.api) }) {
			continue
		}
		requests.Go(func() {
			names, err := kind.list(m, ctx)
			if err != nil {
				left.Unknown = err.Error()
				return
			}
			slices.Sort(names)
			names = slices.Compact(names)
			left.Count, left.Names = len(names), names[:min(len(names), maxNames)]
		})
	}
	requests.Wait()
	return slices.DeleteFunc(all, func(l LeftBehind) bool { return l.Count == 0 && l.Unknown == "" })
}

func (m *Mirror) isChosen(topic string) bool {
	return m.options.Topics == nil || slices.Contains(m.options.Topics, topic)
}

func (m *Mirror) otherTopics(ctx context.Context) ([]string, error) {
	from, err := m.source.Metadata(ctx)
	return slices.DeleteFunc(from.Topics.Names(), m.isChosen), err
}

func (m *Mirror) replicatedTopics(ctx context.Context) ([]string, error) {
	from, err := m.source.Metadata(ctx)
	isComplete := func(topic string) bool { return !m.isChosen(topic) || from.Topics[topic].Partitions.NumReplicas() <= 1 }
	return slices.DeleteFunc(from.Topics.Names(), isComplete), err
}

func (m *Mirror) sourceUsers(ctx context.Context) (names []string, err error) {
	users, err := m.source.DescribeUserSCRAMs(ctx)
	for name := range users {
		names = append(names, name)
	}
	return names, err
}

func (m *Mirror) sourceACLs(ctx context.Context) (names []string, err error) {
	request := kmsg.NewPtrDescribeACLsRequest()
	request.ResourceType = kmsg.ACLResourceTypeAny
	request.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	request.Operation = kmsg.ACLOperationAny
	request.PermissionType = kmsg.ACLPermissionTypeAny
	response, err := request.RequestWith(ctx, m.options.Source)
	if err != nil {
		return nil, err
	}
	err = kerr.ErrorForCode(response.ErrorCode)
	if errors.Is(err, kerr.SecurityDisabled) { // The source has no authorizer.
		return nil, nil
	}
	for _, r := range response.Resources {
		resource := fmt.Sprintf("%s %s", r.ResourceType, r.ResourceName)
		if r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
			resource += "*"
		}
		for _, acl := range r.ACLs {
			name := fmt.Sprintf("%s %s %s %s", acl.PermissionType, acl.Principal, acl.Operation, resource)
			if acl.Host != "*" {
				name += " from " + acl.Host
			}
			names = append(names, name)
		}
	}
	return names, err
}

func (m *Mirror) sourceQuotas(ctx context.Context) (names []string, err error) {
	quotas, err := m.source.DescribeClientQuotas(ctx, false, nil)
	for _, quota := range quotas {
		for _, value := range quota.Values {
			names = append(names, fmt.Sprintf("%s of %s", value.Key, quota.Entity))
		}
	}
	return names, err
}

func (m *Mirror) sourceSubscriptions(ctx context.Context) (names []string, err error) {
	request := kmsg.NewPtrListConfigResourcesRequest()
	request.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeClientMetrics)}
	response, err := request.RequestWith(ctx, m.options.Source)
	if err != nil || response.ErrorCode == kerr.UnsupportedVersion.Code {
		return nil, err
	}
	for _, r := range response.ConfigResources {
		names = append(names, r.Name)
	}
	return names, kerr.ErrorForCode(response.ErrorCode)
}

// placeSettings say where a node is. The copy needs its own values, so they are not missed.
var placeSettings = []string{"node.id", "broker.id", "process.roles", "log.dir", "log.dirs", "metadata.log.dir", "listeners", "advertised.listeners",
	"controller.listener.names", "controller.quorum.voters", "controller.quorum.bootstrap.servers"}

// sourceBrokerSettings returns the names that any broker has from its file or from run time.
func (m *Mirror) sourceBrokerSettings(ctx context.Context) (names []string, err error) {
	brokers, err := m.source.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	all, err := m.source.DescribeBrokerConfigs(ctx, brokers.NodeIDs()...)
	for _, broker := range all {
		if broker.Err != nil {
			return nil, broker.Err
		}
		for _, c := range broker.Configs {
			if c.Source != kmsg.ConfigSourceDefaultConfig && !slices.Contains(placeSettings, c.Key) {
				names = append(names, c.Key)
			}
		}
	}
	return names, err
}
