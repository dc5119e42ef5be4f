package meta

import "github.com/millrace/millrace/wire"

// ReplicationFeature is the name of the feature that marks a cluster whose topics have three replicas
// by default. Only the creation of a cluster sets it. Clients do not see it.
const ReplicationFeature = "millrace.replicated"

// ReplicateByDefault returns the records that give a new cluster these defaults.
func ReplicateByDefault() []Record { return []Record{FeatureLevelRecord{ReplicationFeature, 1}} }

// ReplicatesByDefault reports whether the cluster was created with ReplicateByDefault.
func (im *Image) ReplicatesByDefault() bool { return im.Feature(ReplicationFeature) > 0 }

// checkDefaults refuses a broker that would lead with another min.insync.replicas than the controller
// assumes.
func checkDefaults(im *Image, r *Registration) error {
	if im.ReplicatesByDefault() && !r.KnowsDefaults {
		return refused(wire.UnsupportedVersion, "Broker %d runs an older release than the one that created the cluster, and does not know its defaults. "+
			"Start the broker with the newer release", r.Broker.ID)
	}
	return nil
}
