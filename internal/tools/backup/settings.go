package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The metadata has only the settings that were made at run time. The files of the nodes decide the
// others, and a restored node may start without its file. So a backup has the values in force on
// each node, and a restore sets them on the topics.

// nodeSettings has values by node id and name. The names are those of topic settings, whose values
// apply to topics without their own, and those in startSettings.
type nodeSettings map[int32]map[string]string

// startSettings are the broker settings without a topic setting that delay the removal of records
// or offsets. Each func reports whether a value keeps more than another one.
var startSettings = map[string]func(value, other string) bool{
	"log.cleaner.enable":                  func(value, other string) bool { return value == "false" && other != "false" },
	"log.cleaner.threads":                 func(value, other string) bool { return value == "0" && other != "0" },
	"log.retention.check.interval.ms":     larger,
	"offsets.retention.check.interval.ms": larger,
	"offsets.retention.minutes":           larger,
}

func larger(value, other string) bool {
	a, _ := strconv.ParseInt(value, 10, 64) // the broker has checked the numbers
	b, _ := strconv.ParseInt(other, 10, 64)
	return a > b
}

// readSettings reads the settings of the brokers that have sent the metadata. The other nodes keep
// the values that they had.
func (s *source) readSettings(ctx context.Context) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	s.undescribed = map[int32]error{}
	for _, id := range s.responded {
		asking.Go(func() {
			values, err := s.describeBroker(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				s.settings[id] = values
			} else {
				s.undescribed[id] = err
			}
		})
	}
	asking.Wait()
}

func (s *source) describeBroker(ctx context.Context, id int32) (map[string]string, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(id))}}
	response, err := request.RequestWith(ctx, s.client.Broker(int(id)))
	if err != nil {
		return nil, err
	}
	if len(response.Resources) != 1 {
		return nil, errors.New("the response lacks the settings")
	}
	described := map[string]string{}
	for _, c := range response.Resources[0].Configs {
		// Only a min.insync.replicas that nobody has set is limited to the replicas of a topic. So a
		// restore must not set it.
		if c.Value != nil && (c.Name != "min.insync.replicas" || c.Source != kmsg.ConfigSourceDefaultConfig) {
			described[c.Name] = *c.Value
		}
	}
	return valuesInForce(described), kerr.ErrorForCode(response.Resources[0].ErrorCode)
}

// valuesInForce converts the described settings of a broker to its part of nodeSettings.
func valuesInForce(described map[string]string) map[string]string {
	values := map[string]string{}
	for name := range startSettings {
		if value, ok := described[name]; ok {
			values[name] = strings.ToLower(value)
		}
	}
	for i := range config.Topic {
		for _, synonym := range config.Topic[i].Synonyms {
			value, ok := described[synonym.Name]
			if !ok {
				continue
			}
			if n, err := strconv.ParseInt(value, 10, 64); err == nil && n >= 0 {
				value = strconv.FormatInt(n*synonym.Scale, 10)
			} else if err == nil && config.Topic[i].Name == "retention.ms" {
				value = "-1" // a broker accepts other negative numbers, too
			}
			values[config.Topic[i].Name] = value
			break
		}
	}
	return values
}

// merged returns one value for each name. Where the nodes differ, it is the value that keeps the
// most records, or else that of the first node.
func (n nodeSettings) merged() map[string]string {
	all := map[string]string{}
	for _, id := range slices.Sorted(maps.Keys(n)) {
		for name, value := range n[id] {
			other, ok := all[name]
			switch keepsMore := startSettings[name]; {
			case !ok, keepsMore != nil && keepsMore(value, other):
				all[name] = value
			default:
				all[name] = migrate.KeepingMost(name, other, value)
			}
		}
	}
	return all
}

// compacted reports whether a topic is compacted on any node.
func compacted(im *meta.Image, settings nodeSettings, id wire.UUID) bool {
	t := im.TopicByID(id)
	if t == nil {
		return false
	}
	if own, ok := t.Config["cleanup.policy"]; ok {
		return strings.Contains(own, "compact")
	}
	for _, values := range settings {
		if strings.Contains(values["cleanup.policy"], "compact") {
			return true
		}
	}
	return false
}

// Kept has the settings with which a restored cluster keeps its records.
type Kept struct {
	// Topics has the values that the restore has set on all topics without their own.
	Topics map[string]string `json:"topics"`
	// Cluster has the defaults of all brokers that the restore has set, because the backup does not
	// have the settings of the nodes.
	Cluster map[string]string `json:"cluster"`
	// Start has the settings that the nodes need at their start, as name=value.
	Start []string `json:"start"`
	// Listeners has the listeners that were set at run time, as "broker/1 name=value". The restore
	// leaves them out, because their addresses are those of the old nodes.
	Listeners []string `json:"listeners,omitempty"`
}

// keepRecords adds the settings of the saved nodes to the image of a restored cluster, as far as a
// node without a file would have other values. keepAll also turns retention off.
func (s *shape) keepRecords(im *meta.Image, defaults *config.Config) (*meta.Image, Kept, error) {
	kept, saved := Kept{Topics: map[string]string{}, Cluster: map[string]string{}, Start: []string{}}, s.backup.Settings.merged()
	for _, id := range s.nodes {
		own, _ := s.backup.image.BrokerConfig(id)
		for _, name := range config.ListenerSettings {
			if value, set := own[name]; set {
				kept.Listeners = append(kept.Listeners, fmt.Sprintf("broker/%d %s=%s", id, name, value))
			}
		}
	}
	var records []meta.Record
	if len(saved) == 0 { // an earlier release has made the backup
		if _, shared := im.BrokerConfig(s.nodes[0]); shared["log.retention.ms"] == "" {
			kept.Cluster["log.retention.ms"] = "-1"
			records = append(records, meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: "log.retention.ms", Value: "-1"})
		}
		im.EachTopic(func(t *meta.Topic) bool {
			if !meta.Internal(t.Name) && compacted(im, nil, t.ID) {
				saved["log.cleaner.enable"] = "false" // the files may have delayed compaction
			}
			return true
		})
	}
	if hasSeparateVoters(s.backup.image) { // the value in the files of the brokers had no effect
		delete(saved, "unclean.leader.election.enable")
	}
	if s.keepAll && !s.backup.salvaged {
		saved["log.cleaner.enable"], saved["offsets.retention.minutes"] = "false", "2147483647"
	}
	for _, name := range slices.Sorted(maps.Keys(saved)) {
		value := saved[name]
		if keepsMore := startSettings[name]; keepsMore != nil {
			if keepsMore(value, defaults.String(name)) {
				kept.Start = append(kept.Start, name+"="+value)
			}
			continue
		}
		// A compacted topic refuses the first setting, and a single node cannot meet the second one.
		if name == "millrace.batch.validation" || (name == "min.insync.replicas" && s.alone) {
			continue
		}
		for _, id := range s.brokers() {
			if under := defaults.TopicsUnder(im.BrokerConfig(id)); under(nil) != under(map[string]string{name: value}) {
				kept.Topics[name] = value
			}
		}
	}
	im.EachTopic(func(t *meta.Topic) bool {
		set := maps.Clone(kept.Topics)
		maps.DeleteFunc(set, func(name, _ string) bool { _, own := t.Config[name]; return own })
		if s.keepAll && !meta.Internal(t.Name) {
			set["retention.ms"], set["retention.bytes"] = "-1", "-1"
			if t.Tiered() && defaults.TopicsUnder(im.BrokerConfig(-1))(t.Config).CopyDisabled { // it allows no other values
				set["local.retention.ms"], set["local.retention.bytes"] = "-2", "-2"
			}
		}
		for _, name := range slices.Sorted(maps.Keys(set)) {
			records = append(records, meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: t.Name}, Name: name, Value: set[name]})
		}
		return true
	})
	im, err := im.Apply(records, im.Index()+1)
	if err != nil {
		return nil, kept, fmt.Errorf("the settings of the nodes: %w", err)
	}
	return im, kept, nil
}
