package meta

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

const (
	// CordonSetting names the log directories of a broker that take no new replicas (KIP-1066).
	CordonSetting = "cordoned.log.dirs"
	// AllDirectories is the value of CordonSetting for all log directories. The controller reads it
	// from the dynamic settings. The broker resolves any other value, and sends a CordonReport.
	AllDirectories = "*"
)

// DynamicCordon returns the value of CordonSetting that was set at run time for a broker, or nil.
func (im *Image) DynamicCordon(id int32) *string {
	own, _ := im.BrokerConfig(id)
	if text, set := own[CordonSetting]; set {
		return &text
	}
	return nil
}

// SameCordon reports whether two results of DynamicCordon are equal.
func SameCordon(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) }

func cordonsAll(setting *string) bool {
	return setting != nil && strings.TrimSpace(*setting) == AllDirectories
}

// Cordoned reports whether the broker takes no new replicas, because all its working log directories
// are cordoned. It keeps the replicas that it has.
func (im *Image) Cordoned(id int32) bool {
	b := im.Broker(id)
	return cordonsAll(im.DynamicCordon(id)) || (b != nil && len(b.Cordoned) > 0 && len(b.uncordoned()) == 0)
}

// uncordoned returns the working directories that take new replicas.
func (b *Broker) uncordoned() []wire.UUID {
	if len(b.Cordoned) == 0 {
		return b.Directories
	}
	return slices.DeleteFunc(slices.Clone(b.Directories), func(dir wire.UUID) bool { return slices.Contains(b.Cordoned, dir) })
}

// CordonReport has the cordoned log directories of a running broker.
type CordonReport struct {
	Broker      int32
	Incarnation wire.UUID
	Setting     *string // the result of DynamicCordon that the broker has resolved
	Directories []wire.UUID
}

// ChangeCordons returns the records for a report, or nil if it changes nothing. It ignores a report of
// another incarnation or about another value of the setting, and one in a cluster below CordonLevel.
// The broker repeats its report while the image differs from it.
func ChangeCordons(im *Image, r *CordonReport) []Record {
	b := im.Broker(r.Broker)
	if b == nil || b.Incarnation != r.Incarnation || slices.Equal(b.Cordoned, r.Directories) {
		return nil
	}
	// The dynamic value * needs no report, so that it does not raise the level of a single node.
	if !SameCordon(r.Setting, im.DynamicCordon(b.ID)) || cordonsAll(r.Setting) {
		return nil
	}
	rs, ok := NeedLevel(im, CordonLevel)
	if !ok {
		return nil
	}
	now := *b
	now.Cordoned = nil
	if len(r.Directories) > 0 {
		now.Cordoned = slices.Clone(r.Directories)
	}
	return append(rs, BrokerRegistrationRecord{now})
}

// registeredCordons returns the cordoned directories for the registration of a new incarnation.
func registeredCordons(im *Image, b *Broker) []wire.UUID {
	if im.Level() < CordonLevel || cordonsAll(im.DynamicCordon(b.ID)) || len(b.Cordoned) == 0 {
		return nil
	}
	return b.Cordoned
}

// checkCordonChange decides on paths that a change of a broker's settings adds to CordonSetting. It
// returns the records that must precede the change, or a refusal.
func checkCordonChange(im *Image, broker Resource, was, set map[string]string, rules *Rules) (first []Record, refusal string) {
	added := without(distinctItems(listItems(set[CordonSetting])), listItems(was[CordonSetting]))
	if len(added) == 0 || slices.Equal(added, []string{AllDirectories}) {
		return nil, ""
	}
	if rules.CheckedBy != broker.Name {
		return nil, "When updating cordoned.log.dirs via controllers,  the new value must be a subset of the current configuration value." // Kafka's
	}
	first, ok := NeedLevel(im, CordonLevel)
	if !ok {
		return nil, "Single log directories can be cordoned when all nodes of the cluster are upgraded. Until then cordoned.log.dirs takes only *."
	}
	return first, ""
}

// checkUncordoned refuses new replicas on cordoned brokers. The message is Kafka's.
func checkUncordoned(im *Image, added []int32) TopicResult {
	if i := slices.IndexFunc(added, im.Cordoned); i >= 0 {
		return refuse(wire.InvalidReplicaAssignment, "The manual partition assignment includes broker %d, but all its log directories are cordoned.", added[i])
	}
	return TopicResult{}
}

// onlyCordons reports whether the change touches nothing but the cordon. Any broker may pass such a
// change on, so that a broker can be cordoned while it is down.
func (c *ResourceChange) onlyCordons() bool {
	return !c.Replace && len(c.Changes) == 1 && c.Changes[0].Name == CordonSetting
}

// drained reports whether the broker is cordoned, and has neither a replica nor a vote.
func (im *Image) drained(id int32) bool {
	n := im.Node(id)
	drained := im.Cordoned(id) && n != nil && !n.Votes
	im.EachTopic(func(t *Topic) bool {
		for i := 0; drained && i < len(t.Partitions); i++ {
			drained = !contains(t.Partitions[i].Replicas, id)
		}
		return drained
	})
	return drained
}

// CheckNotRemoved returns an error if the node that registered with this epoch has been
// unregistered since. An image from before the registration cannot tell, and gives no error.
func CheckNotRemoved(im *Image, id int32, epoch int64) error {
	if im.Broker(id) == nil && im.Controller(id) == nil && epoch > 0 && epoch <= im.Index() {
		return refused(wire.BrokerIDNotRegistered, "Broker %d has been removed from the cluster", id)
	}
	return nil
}
