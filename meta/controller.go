package meta

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/wire"
)

// Rand returns 64 random bits. The controller draws topic ids and the placement of replicas from
// it.
type Rand func() uint64

// Rules holds the broker configuration that the controller's decisions use.
type Rules struct {
	Partitions int32 // num.partitions
	// ReplicationFactor is default.replication.factor. It is limited to the number of brokers.
	ReplicationFactor int16
	// CheckConfig checks the settings of a topic. If it is nil, all settings are allowed.
	CheckConfig func(overrides map[string]string) error
	// Topics returns a function that reads the rules of a topic from the settings of the image. If
	// it is nil, Kafka's defaults apply.
	Topics func(im *Image) func(*Topic) TopicRules
	// Full lists the disks that refuse producers. Elections prefer replicas on other disks.
	Full FullDisks
	// Paths lists the broken network paths. Elections prefer replicas that reach all others.
	Paths BrokenPaths
	// IgnoresCase means that a log directory cannot hold two topics whose names differ only in case.
	IgnoresCase bool

	// CheckBroker and ListConfig are for AlterConfigs only. CheckBroker checks the resulting
	// settings of one broker, or the defaults of all brokers. ListConfig returns the default of a
	// setting, whether it is a list, and whether it exists.
	CheckBroker func(set map[string]string, oneBroker bool) error
	ListConfig  func(kind ResourceType, name string) (def string, list, known bool)
	// CheckGroup checks the resulting settings of a group. If it is nil, all settings are allowed.
	CheckGroup func(set map[string]string) error
	// CheckSubscription does the same for a subscription. Its error may wrap a wire.Code.
	CheckSubscription func(set map[string]string) error
	// CheckedBy is the id of the broker, in decimal, that has checked the request against its log
	// directories and its listeners. The cordons of other brokers can only shrink, or become *.
	// Their listeners can only return to the configuration file.
	CheckedBy string
}

// MaxPartitionsPerRequest is the maximum number of partitions that one request may create. It is
// Kafka's limit, and bounds the batch of a decision.
const MaxPartitionsPerRequest = 10_000

// maxConfigBytes is the maximum size of the settings of one topic or broker in an image.
const maxConfigBytes = 64 << 10

// NewTopic asks for a topic. Partitions and ReplicationFactor are -1 for the default. With
// Assignments both must be -1.
type NewTopic struct {
	Name              string
	Partitions        int32
	ReplicationFactor int16
	Assignments       []Assignment
	Configs           []ConfigValue
}

// Assignment places one partition on the brokers that the client names.
type Assignment struct {
	Partition int32
	Replicas  []int32
}

// ConfigValue is one setting of a NewTopic.
type ConfigValue struct {
	Name, Value string
	Null        bool
}

// TopicResult is the result for one topic of a request. Code None means success. Partitions,
// ReplicationFactor and Config are valid only then.
type TopicResult struct {
	Name string
	// Named is true if Name is set. A DeleteTopics request may name a topic by its id.
	Named             bool
	ID                wire.UUID
	Code              wire.Code
	Message           string // "" if the code needs no explanation
	Partitions        int32
	ReplicationFactor int16
	Config            map[string]string // the settings that the request contains
}

func refuse(code wire.Code, format string, args ...any) TopicResult {
	return TopicResult{Code: code, Message: fmt.Sprintf(format, args...), Partitions: -1, ReplicationFactor: -1}
}

// CreateTopics decides on new topics, each on its own. The records create the topics whose result
// has code None. A name that occurs twice in the request is refused and has one result. The
// messages are Kafka's.
func CreateTopics(im *Image, topics []NewTopic, rules *Rules, rand Rand) ([]Record, []TopicResult) {
	var records []Record
	results := make([]TopicResult, 0, len(topics))
	times := map[string]int{}
	var total int64
	for i := range topics {
		times[topics[i].Name]++
		total += topics[i].PartitionCount(rules)
	}
	collisionKeys := map[string]string{} // keys of the topics that this request creates
	spellings := spellingsOf(im, rules)
	room := maxAllConfigBytes - im.configBytes
	var pool listPool
	for i := range topics {
		t := &topics[i]
		var result TopicResult
		switch n := times[t.Name]; {
		case n == 0: // the result covers both occurrences
			continue
		case n > 1:
			times[t.Name] = 0
			result = refuse(wire.InvalidRequest, "Duplicate topic name.")
		case t.Name == MetadataTopic:
			result = refuse(wire.InvalidRequest, "Creation of internal topic %s is prohibited.", MetadataTopic)
		case total > MaxPartitionsPerRequest:
			result = refuse(wire.PolicyViolation, "Excessively large number of partitions per request.")
		case spellings.other(t.Name) != "" && im.TopicByName(t.Name) == nil:
			result = refuse(wire.InvalidTopicException, caseCollision, t.Name, spellings.other(t.Name))
		default:
			var rs []Record
			if rs, result = createTopic(im, t, collisionKeys, rules, room, &pool, rand); result.Code == wire.None {
				records = append(records, rs...)
				room -= settingsSize(result.Config)
				spellings.add(t.Name)
				if key, ok := collisionKey(t.Name); ok {
					collisionKeys[key] = t.Name
				}
			}
		}
		result.Name, result.Named = t.Name, true
		results = append(results, result)
	}
	return withRisingLevels(records), results
}

// PartitionCount returns the number of partitions that the request asks for. The request may still
// be invalid.
func (t *NewTopic) PartitionCount(rules *Rules) int64 {
	switch {
	case len(t.Assignments) > 0:
		return int64(len(t.Assignments))
	case t.Partitions == -1:
		return int64(rules.Partitions)
	}
	return max(0, int64(t.Partitions))
}

// createTopic decides on one topic. room is the number of bytes that its settings may take.
func createTopic(im *Image, t *NewTopic, collisionKeys map[string]string, rules *Rules, room int, pool *listPool, rand Rand) ([]Record, TopicResult) {
	if reason := CheckName(t.Name); reason != "" {
		return nil, refuse(wire.InvalidTopicException, "%s", reason)
	}
	if im.TopicByName(t.Name) != nil {
		return nil, refuse(wire.TopicAlreadyExists, "Topic '%s' already exists.", t.Name)
	}
	if key, ok := collisionKey(t.Name); ok {
		other, taken := getKey(im.collisionKeys, key)
		if !taken {
			other, taken = collisionKeys[key]
		}
		if taken {
			return nil, refuse(wire.InvalidTopicException, "Topic '%s' collides with existing topic: %s", t.Name, other)
		}
	}
	overrides, result := checkConfigs(t.Configs, rules)
	if result.Code != wire.None {
		return nil, result
	}
	if size := settingsSize(overrides); size > 0 && size > room {
		return nil, refuse(wire.PolicyViolation, noRoomForSettings, maxAllConfigBytes, size)
	}
	first, refusal := checkTiering(im, t.Name, nil, overrides)
	if refusal != "" {
		return nil, refuse(wire.InvalidConfig, "%s", refusal)
	}
	level, refusal := checkSettingLevels(im, TopicResource, overrides)
	if refusal != "" {
		return nil, refuse(wire.InvalidConfig, "%s", refusal)
	}
	first = append(first, level...)
	placed, result := place(im, t, rules, pool, rand)
	if result.Code != wire.None {
		return nil, result
	}
	id := newTopicID(im, rand)
	records := make([]Record, 0, 1+len(overrides)+len(placed))
	records = append(append(records, first...), TopicRecord{Name: t.Name, ID: id})
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		records = append(records, ConfigRecord{Resource: Resource{TopicResource, t.Name}, Name: name, Value: overrides[name]})
	}
	for i, p := range placed {
		records = append(records, PartitionRecord{TopicID: id, Number: int32(i), Partition: p})
	}
	return records, TopicResult{ID: id, Partitions: int32(len(placed)), ReplicationFactor: int16(len(placed[0].Replicas)), Config: overrides}
}

func checkConfigs(configs []ConfigValue, rules *Rules) (map[string]string, TopicResult) {
	if len(configs) == 0 {
		return nil, TopicResult{}
	}
	overrides := make(map[string]string, len(configs))
	for _, c := range configs {
		if c.Null {
			return nil, refuse(wire.InvalidConfig, "Null value not supported for topic configs: %s", c.Name)
		}
		overrides[c.Name] = c.Value
	}
	if message := tooLarge(overrides); message != "" {
		return nil, refuse(wire.InvalidConfig, "%s", message)
	}
	if rules.CheckConfig != nil {
		if err := rules.CheckConfig(overrides); err != nil {
			return nil, refuse(wire.InvalidConfig, "%s", err)
		}
	}
	return overrides, TopicResult{}
}

// newTopicID returns a random id that no topic has.
func newTopicID(im *Image, rand Rand) wire.UUID {
	for {
		if id := wire.NewUUID(rand); !hasKey(im.ids, id) {
			return id
		}
	}
}

// TopicRef names a topic of a request by name or by id. A wrong request gives both or neither.
type TopicRef struct {
	Name  string
	Named bool
	ID    wire.UUID
}

// DeleteTopics decides on the removal of topics, each on its own. A topic that the request names
// twice is not removed and has one result.
func DeleteTopics(im *Image, topics []TopicRef) ([]Record, []TopicResult) {
	names, ids := map[string]int{}, map[wire.UUID]int{}
	for _, ref := range topics {
		switch {
		case ref.Named && ref.ID.IsZero():
			names[ref.Name]++
		case !ref.Named && !ref.ID.IsZero():
			ids[ref.ID]++
		}
	}
	var records []Record
	results := make([]TopicResult, 0, len(topics))
	for _, ref := range topics {
		r := TopicResult{Name: ref.Name, Named: ref.Named, ID: ref.ID}
		switch {
		case ref.Named && !ref.ID.IsZero():
			r.Code, r.Message = wire.InvalidRequest, "You may not specify both topic name and topic id."
		case !ref.Named && ref.ID.IsZero():
			r.Code, r.Message = wire.InvalidRequest, "Neither topic name nor id were specified."
		case ref.Named:
			t, n := im.TopicByName(ref.Name), names[ref.Name]
			names[ref.Name] = 0
			switch {
			case n == 0:
				continue
			case n > 1:
				r.Code, r.Message = wire.InvalidRequest, "Duplicate topic name."
			case t == nil:
				r.Code = wire.UnknownTopicOrPartition
			case ids[t.ID] > 0:
				ids[t.ID] = -1
				r.ID = t.ID
				r.Code = wire.InvalidRequest
				r.Message = "The provided topic name maps to an ID that was already supplied."
			case t.deletionRefusal() != "":
				r.Code, r.Message = wire.PolicyViolation, t.deletionRefusal()
			default:
				r.ID = t.ID
				ids[t.ID] = -1
				records = append(records, RemoveTopicRecord{t.ID})
			}
		default:
			t, n := im.TopicByID(ref.ID), ids[ref.ID]
			ids[ref.ID] = -1
			switch {
			case n < 0:
				continue
			case n > 1:
				r.Code, r.Message = wire.InvalidRequest, "Duplicate topic id."
			case t == nil:
				r.Code = wire.UnknownTopicID
			case names[t.Name] > 0:
				names[t.Name] = 0
				r.Name = t.Name
				r.Named = true
				r.Code = wire.InvalidRequest
				r.Message = "The provided topic name maps to an ID that was already supplied."
			case t.deletionRefusal() != "":
				r.Name, r.Named = t.Name, true
				r.Code, r.Message = wire.PolicyViolation, t.deletionRefusal()
			default:
				r.Name, r.Named = t.Name, true
				records = append(records, RemoveTopicRecord{t.ID})
			}
		}
		results = append(results, r)
	}
	return records, results
}

// ProducerIDBlock is the number of producer ids that a broker is granted at a time.
const ProducerIDBlock = 1000

// ProducerIDsPerMs is the rate at which producer ids grow with the clock. It keeps them below 2^53,
// which JSON tools read exactly.
const ProducerIDsPerMs = 1000

// GrantProducerIDs is GrantProducerIDsAt without a clock: the block follows the previous one.
func GrantProducerIDs(im *Image, broker int32, brokerEpoch int64) (rs []Record, first int64, err error) {
	return GrantProducerIDsAt(im, broker, brokerEpoch, 0)
}

// GrantProducerIDsAt grants a broker a block of ids, which begins at first. wall is the time in ms
// since 1970.
//
// A block begins after all earlier blocks, and at least at wall * ProducerIDsPerMs. A metadata log
// that was restored from a copy lacks the later grants, but their producers may still run. With a
// repeated id, the batches of a new producer would be acknowledged as duplicates and not stored.
func GrantProducerIDsAt(im *Image, broker int32, brokerEpoch, wall int64) (rs []Record, first int64, err error) {
	if b := im.Broker(broker); b == nil || b.Epoch != brokerEpoch {
		return nil, 0, wire.StaleBrokerEpoch
	}
	first = max(im.NextProducerID(), wall*ProducerIDsPerMs)
	if first > math.MaxInt64-ProducerIDBlock {
		return nil, 0, wire.UnknownServerError
	}
	return []Record{ProducerIDsRecord{Broker: broker, BrokerEpoch: brokerEpoch, Next: first + ProducerIDBlock}}, first, nil
}

// RegisterBroker registers the broker of a single node, or replaces its registration. No other
// broker could lead, so it is not fenced and keeps its leaderships. Its epoch is the offset of the
// record. In a cluster use BrokerRegistration.
func RegisterBroker(im *Image, b Broker) ([]Record, error) {
	if b.ID < 0 {
		return nil, fmt.Errorf("meta: %d is not a broker id", b.ID)
	}
	b.Epoch = 0
	return []Record{BrokerRegistrationRecord{b}}, nil
}

// LoseTail returns the record for a broker that has lost unsynced records. It returns none if the
// broker leads nothing.
func LoseTail(im *Image, broker int32) []Record {
	if !im.leads(broker) {
		return nil
	}
	return []Record{TailLostRecord{broker}}
}

// MetadataVersion is the level of the feature metadata.version. It is that of Kafka 4.4 (4.4-IV2).
const MetadataVersion int16 = 33

// MetadataVersionFeature is the name of the feature metadata.version.
const MetadataVersionFeature = "metadata.version"

// Bootstrap returns the first records of the metadata log of a new cluster.
func Bootstrap(clusterID string) []Record {
	return []Record{ClusterRecord{clusterID}, FeatureLevelRecord{MetadataVersionFeature, MetadataVersion}}
}
