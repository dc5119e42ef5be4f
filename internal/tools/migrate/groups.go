package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// Members, assignments and offsets of all types of groups are records in Kafka's internal topics,
// and are copied like other records. Only the settings of groups are metadata.

func groupResource(id string) meta.Resource { return meta.Resource{Type: meta.GroupResource, Name: id} }

// checkGroupSetting returns the reason why a setting of a group cannot be copied, or nil. A number
// outside the default limits is copied, because the server of the copy may have other limits.
func checkGroupSetting(cfg *config.Config, name, value string) error {
	scope := config.GroupOf(cfg, map[string]string{name: value})
	if slices.ContainsFunc(scope.Describe(), func(e config.Entry) bool {
		return e.Name == name && e.Source == config.DynamicGroup && e.Type == config.Int
	}) {
		return nil
	}
	return scope.Check()
}

// readGroupSettings returns the settings of all groups in the source by group id. It returns nil if
// the source does not tell them, because the records are worth copying without them.
func (m *Mirror) readGroupSettings(ctx context.Context) (map[string]map[string]string, error) {
	ids, err := m.configuredGroups(ctx)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		m.noteOnce("the settings of groups are not copied: the user needs DESCRIBE_CONFIGS on the cluster")
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the groups with settings: %w", err)
	}
	all := map[string]map[string]string{}
	for some := range slices.Chunk(ids, 1000) {
		request := kmsg.NewPtrDescribeConfigsRequest()
		for _, id := range some {
			request.Resources = append(request.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: id})
		}
		response, err := request.RequestWith(ctx, m.options.Source)
		if err != nil {
			return nil, fmt.Errorf("settings of groups: %w", err)
		}
		for i := range response.Resources {
			all[response.Resources[i].ResourceName] = m.ownSettings(&response.Resources[i])
		}
	}
	return all, nil
}

// configuredGroups returns the groups that may have settings in the source.
func (m *Mirror) configuredGroups(ctx context.Context) (ids []string, err error) {
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, m.options.Source)
	if err != nil {
		return nil, err
	}
	list := kmsg.NewPtrListConfigResourcesRequest()
	if slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == list.Key() && k.MaxVersion >= 1 }) {
		list.ResourceTypes = []int8{int8(meta.GroupResource)}
		response, err := list.RequestWith(ctx, m.options.Source)
		if err != nil {
			return nil, err
		}
		for _, r := range response.ConfigResources {
			ids = append(ids, r.Name)
		}
		if response.ErrorCode == kerr.UnsupportedVersion.Code { // the source has no settings of groups
			return nil, nil
		}
		return ids, kerr.ErrorForCode(response.ErrorCode)
	}
	// Kafka 4.0 has settings for consumer groups, but no list of them. Older releases have neither.
	if slices.ContainsFunc(versions.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == meta.GroupVersionFeature }) {
		groups, err := m.source.ListGroupsByType(ctx, []string{"consumer"})
		return groups.Groups(), err
	}
	return nil, nil
}

// ownSettings returns the values that are set on a group itself, as far as Millrace accepts them.
func (m *Mirror) ownSettings(r *kmsg.DescribeConfigsResponseResource) map[string]string {
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		m.noteOnce("group %q: its settings cannot be read: %v", r.ResourceName, err)
		return m.store.quorum.Image().Config(groupResource(r.ResourceName)) // the copy keeps what it has
	}
	own := map[string]string{}
	for _, c := range r.Configs {
		if c.Source != kmsg.ConfigSourceGroupConfig || c.Value == nil {
			continue
		}
		if err := checkGroupSetting(m.cfg, c.Name, *c.Value); err != nil {
			m.noteOnce("group %q: the setting %s=%s was ignored: %v", r.ResourceName, c.Name, *c.Value, err)
			continue
		}
		own[c.Name] = *c.Value
	}
	return own
}

// updateGroups gives the groups of the copy the wanted settings. It does nothing for nil.
func (m *Mirror) updateGroups(want map[string]map[string]string) error {
	if want == nil {
		return nil
	}
	m.deciding.Lock()
	defer m.deciding.Unlock()
	im := m.store.quorum.Image()
	var records []meta.Record
	im.EachConfiguredGroup(func(id string) {
		for _, name := range slices.Sorted(maps.Keys(im.Config(groupResource(id)))) {
			if _, stays := want[id][name]; !stays {
				records = append(records, meta.ConfigRecord{Resource: groupResource(id), Name: name, Remove: true})
			}
		}
	})
	for _, id := range slices.Sorted(maps.Keys(want)) {
		if !maps.Equal(im.Config(groupResource(id)), want[id]) {
			records = appendSettings(records, groupResource(id), want[id])
		}
	}
	for piece := range slices.Chunk(records, 10_000) {
		if err := m.store.decide(piece); err != nil {
			return err
		}
	}
	return nil
}
