package meta

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/wire"
)

// ConfigOp is the operation on a setting, numbered as in Kafka.
type ConfigOp int8

const (
	SetConfig      ConfigOp = 0
	DeleteConfig   ConfigOp = 1
	AppendConfig   ConfigOp = 2 // adds elements to a list
	SubtractConfig ConfigOp = 3 // removes elements from a list
)

// ConfigChange changes one setting.
type ConfigChange struct {
	Op          ConfigOp
	Name, Value string
	Null        bool // Value is null in the request
}

// ResourceChange changes the settings of one resource.
type ResourceChange struct {
	Resource Resource
	Changes  []ConfigChange
	// Replace removes all settings that Changes does not name. All Changes then set values.
	Replace bool
}

// ResourceResult is the result for one ResourceChange.
type ResourceResult struct {
	Resource Resource
	Code     wire.Code
	Message  string // "" if the code needs no explanation
}

// maxConfigValue is the maximum length of a value in bytes. It is Kafka's limit.
const maxConfigValue = 32767

// maxAllConfigBytes is the maximum size of all settings in an image.
const maxAllConfigBytes = 64 << 20

const noRoomForSettings = "The settings of all topics and brokers together may take %d bytes: there is no room for %d more."

func refuseResource(r Resource, code wire.Code, format string, args ...any) ResourceResult {
	return ResourceResult{r, code, fmt.Sprintf(format, args...)}
}

// AlterConfigs decides on changed settings, each resource on its own. The records change the
// resources whose result has code None. A setting that already has the requested value needs no
// record. A resource that occurs twice in the request is refused both times. Codes and messages are
// Kafka's.
//
// self is the broker that received the request. Only this broker can check its own settings.
func AlterConfigs(im *Image, changes []ResourceChange, self int32, rules *Rules) ([]Record, []ResourceResult) {
	var records []Record
	results := make([]ResourceResult, 0, len(changes))
	times := make(map[Resource]int, len(changes))
	for i := range changes {
		times[changes[i].Resource]++
	}
	room := maxAllConfigBytes - im.configBytes
	for i := range changes {
		c := &changes[i]
		if times[c.Resource] > 1 {
			results = append(results, refuseResource(c.Resource, wire.InvalidRequest, "Each resource must appear at most once."))
			continue
		}
		rs, result := alterResource(im, c, self, rules, &room)
		if result.Code == wire.None {
			result = checkCopiedSettings(im, c.Resource, rs)
		}
		if result.Code == wire.None {
			records = append(records, rs...)
		}
		results = append(results, result)
	}
	records = withRisingLevels(records)
	return append(records, followSettings(im, records, rules)...), results
}

func alterResource(im *Image, c *ResourceChange, self int32, rules *Rules, room *int) ([]Record, ResourceResult) {
	if result := c.check(); result.Code != wire.None {
		return nil, result
	}
	resource := c.Resource
	if resource.Type == BrokerResource && resource.Name != "" {
		id, err := strconv.ParseInt(resource.Name, 10, 32)
		switch {
		case err != nil:
			return nil, refuseResource(c.Resource, wire.InvalidRequest, "Node id must be an integer, but it is: %s", resource.Name)
		case int32(id) != self && !(c.onlyCordons() && im.Broker(int32(id)) != nil) && !c.onlyDeletesListeners():
			return nil, refuseResource(c.Resource, wire.InvalidRequest, "Unexpected broker id, expected %d, but received %s", self, resource.Name)
		}
		resource.Name = strconv.Itoa(int(id)) // "01" means broker 1
	}
	was := im.Config(resource)
	set, result := c.applied(was, rules)
	if result.Code != wire.None {
		return nil, result
	}
	if result := existing(im, c.Resource); result.Code != wire.None {
		return nil, result
	}
	if message := tooLarge(set); message != "" {
		return nil, refuseResource(c.Resource, wire.InvalidConfig, "%s", message)
	}
	if err := rules.check(resource, set); err != nil {
		code := wire.InvalidConfig
		if resource.Type == BrokerResource {
			code = wire.InvalidRequest
		} else if own, ok := errors.AsType[wire.Code](err); ok && resource.Type == SubscriptionResource {
			code = own
		}
		return nil, refuseResource(c.Resource, code, "%s", err)
	}
	var first []Record
	if resource.Type == TopicResource {
		var refusal string
		if first, refusal = checkTiering(im, resource.Name, was, set); refusal != "" {
			return nil, refuseResource(c.Resource, wire.InvalidConfig, "%s", refusal)
		}
	}
	if resource.Type == BrokerResource && resource.Name != "" {
		var refusal string
		if first, refusal = checkCordonChange(im, resource, was, set, rules); refusal != "" {
			return nil, refuseResource(c.Resource, wire.InvalidConfig, "%s", refusal)
		}
		if level, code, refusal := checkListeners(im, resource, was, set, rules); code != wire.None {
			return nil, refuseResource(c.Resource, code, "%s", refusal)
		} else if first == nil {
			first = level
		}
	}
	if resource.Type == SubscriptionResource && len(set) > 0 {
		var ok bool
		if first, ok = NeedLevel(im, TelemetryLevel); !ok {
			return nil, refuseResource(c.Resource, wire.UnsupportedVersion, "Client telemetry is available when all nodes of the cluster are upgraded.")
		}
	}
	level, refusal := checkSettingLevels(im, resource.Type, set)
	if refusal != "" {
		return nil, refuseResource(c.Resource, wire.InvalidConfig, "%s", refusal)
	}
	first = append(first, level...)
	if grows := settingsSize(set) - settingsSize(was); grows > 0 && grows > *room {
		return nil, refuseResource(c.Resource, wire.PolicyViolation, noRoomForSettings, maxAllConfigBytes, grows)
	} else {
		*room -= grows
	}
	return append(first, difference(resource, was, set)...), ResourceResult{Resource: c.Resource}
}

// check validates the request without the image.
func (c *ResourceChange) check() ResourceResult {
	seen := make(map[string]bool, len(c.Changes))
	var nulls []string
	for _, change := range c.Changes {
		if seen[change.Name] {
			return refuseResource(c.Resource, wire.InvalidRequest, "Error due to duplicate config keys")
		}
		seen[change.Name] = true
		if change.Null && (change.Op != DeleteConfig || c.Replace) {
			nulls = append(nulls, change.Name)
		}
	}
	if len(nulls) > 0 {
		return refuseResource(c.Resource, wire.InvalidRequest, "Null value not supported for : %s", strings.Join(nulls, ","))
	}
	if !slices.Contains([]ResourceType{TopicResource, BrokerResource, SubscriptionResource, GroupResource}, c.Resource.Type) {
		return refuseResource(c.Resource, wire.InvalidRequest, "Unknown resource type %d", c.Resource.Type)
	}
	return ResourceResult{Resource: c.Resource}
}

// existing refuses topics that do not exist, and groups that cannot have settings. A group may get
// its settings before its first member joins.
func existing(im *Image, r Resource) ResourceResult {
	switch {
	case r.Type == GroupResource && r.Name == "":
		return refuseResource(r, wire.InvalidRequest, "Default group resources are not allowed.")
	case r.Type == GroupResource && im.Level() < GroupLevel:
		return refuseResource(r, wire.UnsupportedVersion, "Groups can have settings when all brokers of the cluster are upgraded.")
	case r.Type == SubscriptionResource && r.Name == "":
		return refuseResource(r, wire.InvalidRequest, "Subscription name can't be empty")
	case r.Type != TopicResource:
		return ResourceResult{Resource: r}
	}
	if r.Name == "" {
		return refuseResource(r, wire.InvalidRequest, "Default topic resources are not allowed.")
	}
	if reason := CheckName(r.Name); reason != "" {
		return refuseResource(r, wire.InvalidTopicException, "%s", reason)
	}
	if im.TopicByName(r.Name) == nil {
		return refuseResource(r, wire.UnknownTopicOrPartition, "The topic '%s' does not exist.", r.Name)
	}
	return ResourceResult{Resource: r}
}

// applied returns the settings of the resource after the change.
func (c *ResourceChange) applied(was map[string]string, rules *Rules) (map[string]string, ResourceResult) {
	set := make(map[string]string, len(was)+len(c.Changes))
	if !c.Replace {
		maps.Copy(set, was)
	}
	for _, change := range c.Changes {
		switch change.Op {
		case SetConfig:
			set[change.Name] = change.Value
		case DeleteConfig:
			delete(set, change.Name)
		case AppendConfig, SubtractConfig:
			list, result := c.changedList(set, &change, rules)
			if result.Code != wire.None {
				return nil, result
			}
			set[change.Name] = list
		default:
			if c.Resource.Type == BrokerResource {
				return nil, refuseResource(c.Resource, wire.InvalidRequest, "Unknown operations type %d", change.Op)
			}
			// As in Kafka.
			return nil, ResourceResult{Resource: c.Resource, Code: wire.UnknownServerError}
		}
	}
	return set, ResourceResult{Resource: c.Resource}
}

// changedList returns a list setting after elements have been added or removed. An element that is
// already in the list is not added again. A list that is not set begins with the default of the
// setting.
func (c *ResourceChange) changedList(set map[string]string, change *ConfigChange, rules *Rules) (string, ResourceResult) {
	verb, act := "APPEND", "append"
	if change.Op == SubtractConfig {
		verb, act = "SUBTRACT", "subtract"
	}
	def, list, known := rules.list(c.Resource.Type, change.Name)
	switch {
	case list:
	case c.Resource.Type != BrokerResource:
		return "", refuseResource(c.Resource, wire.InvalidConfig, "Can't %s to key %s because its type is not LIST.", verb, change.Name)
	case !known:
		return "", refuseResource(c.Resource, wire.InvalidConfig, "Unknown config name: %s", change.Name)
	default:
		return "", refuseResource(c.Resource, wire.InvalidConfig, "Config value %s is not allowed for config key: %s", act, change.Name)
	}
	text, ok := set[change.Name]
	if !ok {
		text = def
	}
	items, named := listItems(text), listItems(change.Value)
	if change.Op == SubtractConfig {
		items = without(items, named)
	} else {
		items = append(items, without(distinctItems(named), items)...)
	}
	return strings.Join(items, ","), ResourceResult{}
}

// without removes from items one occurrence for each time that an element occurs in named. It takes
// linear time, because lists may have thousands of elements.
func without(items, named []string) []string {
	times := make(map[string]int, len(named))
	for _, item := range named {
		times[item]++
	}
	return slices.DeleteFunc(items, func(item string) bool {
		times[item]--
		return times[item] >= 0
	})
}

func distinctItems(items []string) []string {
	seen := make(map[string]bool, len(items))
	return slices.DeleteFunc(items, func(item string) bool {
		twice := seen[item]
		seen[item] = true
		return twice
	})
}

func listItems(text string) []string {
	if text = strings.TrimSpace(text); text == "" {
		return nil
	}
	items := strings.Split(text, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

// tooLarge returns a message if the settings of a resource exceed a limit, or "".
func tooLarge(set map[string]string) string {
	for _, value := range set {
		if len(value) > maxConfigValue {
			return fmt.Sprintf("The configuration value cannot be added because it exceeds the maximum value size of %d bytes.", maxConfigValue)
		}
	}
	if size := settingsSize(set); size > maxConfigBytes {
		return fmt.Sprintf("The settings take %d bytes, more than the %d allowed for one topic or broker", size, maxConfigBytes)
	}
	return ""
}

// settingSize returns the approximate size of one setting in memory.
func settingSize(name, value string) int { return len(name) + len(value) + settingOverhead }

const settingOverhead = 32

func settingsSize(m map[string]string) (size int) {
	for name, value := range m {
		size += settingSize(name, value)
	}
	return size
}

// difference returns the records that change the settings of a resource from was to set.
func difference(r Resource, was, set map[string]string) (rs []Record) {
	for _, name := range slices.Sorted(maps.Keys(was)) {
		if _, kept := set[name]; !kept {
			rs = append(rs, ConfigRecord{Resource: r, Name: name, Remove: true})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if value, had := was[name]; !had || value != set[name] {
			rs = append(rs, ConfigRecord{Resource: r, Name: name, Value: set[name]})
		}
	}
	return rs
}

// list returns the default of a setting, whether it is a list, and whether the setting exists.
func (r *Rules) list(kind ResourceType, name string) (def string, list, known bool) {
	if r.ListConfig == nil {
		return "", false, false
	}
	return r.ListConfig(kind, name)
}

func (r *Rules) check(resource Resource, set map[string]string) error {
	switch {
	case resource.Type == TopicResource && r.CheckConfig != nil:
		return r.CheckConfig(set)
	case resource.Type == BrokerResource && r.CheckBroker != nil:
		return r.CheckBroker(set, resource.Name != "")
	case resource.Type == GroupResource && r.CheckGroup != nil:
		return r.CheckGroup(set)
	case resource.Type == SubscriptionResource && r.CheckSubscription != nil:
		return r.CheckSubscription(set)
	}
	return nil
}
