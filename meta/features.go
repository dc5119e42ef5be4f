package meta

import "github.com/millrace/millrace/wire"

// TransactionVersionFeature is the name of the feature transaction.version. It tells clients which
// protocol of transactions to use.
//
//	0, 1  a producer keeps its epoch, and adds partitions to its transactions itself
//	2     each transaction has its own epoch, and partitions join it by being written to (KIP-890)
const (
	TransactionVersionFeature = "transaction.version"
	// TransactionVersion is the newest level of the feature.
	TransactionVersion int16 = 2
)

// The features of groups. With level 0 the requests of such groups get UNSUPPORTED_VERSION.
const (
	GroupVersionFeature   = "group.version"   // 1: consumer groups (KIP-848)
	ShareVersionFeature   = "share.version"   // 1: share groups (KIP-932); 2: dead letters (KIP-1191)
	StreamsVersionFeature = "streams.version" // 1: streams groups (KIP-1071)
)

// Millrace always behaves as Kafka does with level 1 of these features. They exist because
// `kafka-features upgrade --release-version` names them.
const (
	quorumVersionFeature = "kraft.version"                    // voters can be added and removed
	elrVersionFeature    = "eligible.leader.replicas.version" // KIP-966
)

// MinMetadataVersion is the lowest level of metadata.version to which Kafka 4.4 can be downgraded,
// 3.3-IV3.
const MinMetadataVersion int16 = 7

// FeatureRange has the levels of a feature that this release supports.
type FeatureRange struct {
	Name     string
	Min, Max int16
}

// SupportedFeatures are the features that clients see and may change.
var SupportedFeatures = []FeatureRange{
	{MetadataVersionFeature, MinMetadataVersion, MetadataVersion},
	{TransactionVersionFeature, 0, TransactionVersion},
	{GroupVersionFeature, 0, 1},
	{ShareVersionFeature, 0, 2},
	{StreamsVersionFeature, 0, 1},
	{quorumVersionFeature, 0, 1},
	{elrVersionFeature, 0, 1},
}

// FeatureNeedsLevel returns the level from which a cluster has a feature of SupportedFeatures.
func FeatureNeedsLevel(name string) int16 {
	switch name {
	case MetadataVersionFeature:
		return 1
	case TransactionVersionFeature:
		return 2
	}
	return GroupLevel
}

// UpgradeType says which changes of a feature a request allows.
type UpgradeType int8

// The types of Kafka's protocol.
const (
	Upgrade         UpgradeType = 1
	SafeDowngrade   UpgradeType = 2 // nothing is lost
	UnsafeDowngrade UpgradeType = 3
)

// FeatureUpdate asks for another level of a feature.
type FeatureUpdate struct {
	Name  string
	Level int16 // 0: the feature is not finalized
	Type  UpgradeType
}

// UpdateFeatures decides on new levels of features, all or none. controller is the id of this node.
// The messages are Kafka's.
func UpdateFeatures(im *Image, updates []FeatureUpdate, controller int32) (rs []Record, err error) {
	for _, u := range updates {
		if err := checkFeature(im, &u, controller); err != nil {
			return nil, err
		}
		if im.Feature(u.Name) != u.Level {
			rs = append(rs, FeatureLevelRecord{u.Name, u.Level})
		}
	}
	return rs, nil
}

func checkFeature(im *Image, u *FeatureUpdate, controller int32) error {
	invalid := func(format string, args ...any) error {
		return refused(wire.InvalidUpdateVersion, "Invalid update version %d for feature %s. "+format, append([]any{u.Level, u.Name}, args...)...)
	}
	var f *FeatureRange
	for i := range SupportedFeatures {
		if SupportedFeatures[i].Name == u.Name {
			f = &SupportedFeatures[i]
		}
	}
	current := im.Feature(u.Name)
	switch {
	case u.Type < Upgrade || u.Type > UnsafeDowngrade:
		return invalid("The controller does not support the given upgrade type.")
	case u.Level < 0:
		return invalid("A feature version cannot be less than 0.")
	case f == nil:
		return invalid("Local controller %d does not support this feature.", controller)
	case im.Level() < FeatureNeedsLevel(u.Name):
		return invalid("The feature is available when all brokers of the cluster are upgraded.")
	case u.Level < f.Min || u.Level > f.Max:
		return invalid("Local controller %d only supports versions %d-%d", controller, f.Min, f.Max)
	case u.Level < current && u.Type == Upgrade:
		return invalid("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case u.Level > current && u.Type != Upgrade:
		return invalid("Can't downgrade to a newer version.")
	case u.Level != current && u.Name == MetadataVersionFeature:
		return invalid("Millrace has one format of its metadata, so the version is always %d.", MetadataVersion)
	case u.Level < current && (u.Name == quorumVersionFeature || u.Name == elrVersionFeature):
		return invalid("Millrace cannot turn this feature off.")
	}
	return nil
}
