package broker

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// groupConfig returns the settings of a group in an image.
func groupConfig(c *config.Config, im *meta.Image, groupID string) config.GroupScope {
	return config.GroupOf(c, im.Config(meta.Resource{Type: meta.GroupResource, Name: groupID}))
}

// groupKinds has the feature and the broker's limit of members for each kind of group with epochs.
var groupKinds = [...]struct{ feature, maxSize string }{
	group.Consumer: {meta.GroupVersionFeature, "group.consumer.max.size"},
	group.Share:    {meta.ShareVersionFeature, "group.share.max.size"},
	group.Streams:  {meta.StreamsVersionFeature, "group.streams.max.size"},
}

// groupSettings returns the settings of a group for its coordinator, which chooses the intervals that
// nobody has set.
func groupSettings(broker *config.Config, im *meta.Image, kind group.Kind, groupID string) group.Settings {
	c, prefix := groupConfig(broker, im, groupID), kind.String()
	s := group.Settings{SessionTimeoutMs: c.Int64(prefix + ".session.timeout.ms"), MaxSize: broker.Int(groupKinds[kind].maxSize)}
	if name := prefix + ".heartbeat.interval.ms"; c.IsSet(name) {
		s.HeartbeatIntervalMs = c.Int64(name)
	}
	if name := prefix + ".assignment.interval.ms"; c.IsSet(name) {
		s.AssignmentIntervalMs = orNone(c.Int64(name))
	}
	if kind == group.Streams {
		s.Streams = group.StreamsSettings{Standbys: int(c.Int64("streams.num.standby.replicas")), InitialDelayMs: c.Int64("streams.initial.rebalance.delay.ms"),
			RequiredTags:          strings.Join(c.List("streams.rack.aware.assignment.tags"), ","),
			TaskOffsetIntervalMs:  int32(c.Int64("streams.task.offset.interval.ms")),
			AcceptableRecoveryLag: c.Int64("streams.acceptable.recovery.lag")}
	}
	return s
}

// groupProtocols has the settings of the group protocols that cannot change at run time, and the
// counters that the shards share.
type groupProtocols struct {
	offered          [len(groupKinds)]bool
	assignors        []string
	counters         group.Counters
	members, offsets *group.Memory
}

// configure reads the settings, and copies those that the shards need.
func (p *groupProtocols) configure(c *config.Config, o *group.Options) {
	o.Assignors, o.Counters = config.ConsumerAssignors(c), &p.counters
	policy := strings.ToLower(c.String("group.consumer.migration.policy"))
	o.NoUpgrade, o.NoDowngrade = policy == "disabled" || policy == "downgrade", policy == "disabled" || policy == "upgrade"
	names := c.List("group.coordinator.rebalance.protocols")
	for kind := range p.offered {
		// As in Kafka, only the feature turns share groups off.
		p.offered[kind] = group.Kind(kind) == group.Share || slices.Contains(names, group.Kind(kind).String())
	}
	p.assignors = o.Assignors
	p.members = o.Members
	p.offsets = o.Offsets
}

// checkOffered returns UNSUPPORTED_VERSION with its reason if clients cannot use a kind of group.
func (p *groupProtocols) checkOffered(im *meta.Image, kind group.Kind) group.Refusal {
	why := ""
	switch feature := groupKinds[kind].feature; {
	case im.Feature(feature) > 0 && p.offered[kind]:
		return group.Refusal{}
	case im.Level() < meta.GroupLevel:
		why = "not all of its brokers are upgraded"
	case im.Feature(feature) == 0:
		why = "its feature " + feature + " is 0"
	default:
		why = "group.coordinator.rebalance.protocols does not name them"
	}
	return group.Refusal{Code: wire.UnsupportedVersion, Message: "The cluster offers no " + kind.String() + " groups, because " + why + "."}
}

// groupClient returns the sender of a heartbeat. Only the handler may call it.
func (c *call) groupClient() group.Client {
	var who group.Client
	if c.onLoop() {
		who.ID, who.Host = c.client.id, c.client.host
	}
	if who.Host == "" {
		who.Host = "/" + c.conn.RemoteAddr().Addr().Unmap().String()
	}
	if who.ID != c.header.ClientID { // the ID in the header is a view of the frame
		who.ID = strings.Clone(c.header.ClientID)
	}
	if c.onLoop() {
		c.client.id, c.client.host = who.ID, who.Host
	}
	if c.hasAuthorizer() {
		n, caller := c.node, c.caller
		who.MayDescribe = func(topic string) bool {
			ok, _ := n.permissions.rules.Allowed(n.image(), &caller, meta.OpDescribe, meta.ACLTopic, topic)
			return ok
		}
	}
	return who
}
