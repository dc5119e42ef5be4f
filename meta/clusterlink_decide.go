package meta

import (
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// These limit the links of a cluster, and the patterns and the address list of one link.
const (
	maxLinks        = 32
	maxLinkPatterns = 10_000
	maxLinkFrom     = 4096
)

// LinkChange is a request that concerns the link named Link, with one other field set. It may be
// repeated.
type LinkChange struct {
	Link string

	// Operators ask for these changes. Alter cannot change SourceCluster.
	Create *ClusterLink `json:",omitempty"`
	Alter  *ClusterLink `json:",omitempty"`
	Delete bool         `json:",omitempty"`
	Step   *LinkStep    `json:",omitempty"`

	// Only nodes report Findings.
	Findings *LinkFindings `json:",omitempty"`
}

// ChangeLink decides on a change. An error refuses all of it. Findings are decided one by one, and
// reasons explains those that were refused, by the name of the topic or the text of the ACL.
func ChangeLink(im *Image, c *LinkChange, rules *Rules, rand Rand) (rs []Record, reasons map[string]string, err error) {
	l := im.ClusterLink(c.Link)
	switch {
	case c.Create != nil:
		rs, err = createLink(im, *c.Create, rules)
	case l == nil && c.Delete:
	case l == nil:
		err = refused(wire.ResourceNotFound, "The link %q does not exist. `millrace link status` lists the links.", c.Link)
	case c.Alter != nil:
		rs, err = alterLink(im, l, *c.Alter, rules)
	case c.Delete:
		rs, err = deleteLink(im, l)
	case c.Step != nil:
		rs, err = c.Step.decide(im, l)
	case c.Findings != nil:
		return c.Findings.decide(im, l, rules, rand)
	default:
		err = refused(wire.InvalidRequest, "The request names no change of the link.")
	}
	return rs, nil, err
}

func createLink(im *Image, l ClusterLink, rules *Rules) ([]Record, error) {
	l.Retired = nil
	if err := l.Check(im, rules); err != nil {
		return nil, err
	}
	if l.SourceCluster == "" || len(l.SourceCluster) > maxLinkFrom {
		return nil, refused(wire.InvalidRequest, "A link needs the cluster id of its source.")
	}
	if was := im.ClusterLink(l.Name); was != nil {
		l.Retired = was.Retired
		if slices.Equal(l.append(nil), was.append(nil)) {
			return nil, nil
		}
		return nil, refused(wire.DuplicateResource, "The link %s exists with other options. `millrace link alter` changes it.", l.Name)
	}
	if im.links.count >= maxLinks {
		return nil, refused(wire.PolicyViolation, "A cluster can have %d links. Delete one first.", maxLinks)
	}
	return append(raiseTo(im, LinkLevel), l), nil
}

func alterLink(im *Image, was *ClusterLink, l ClusterLink, rules *Rules) ([]Record, error) {
	l.Name = was.Name
	l.Retired = l.RetiredAfter(was)
	if l.SourceCluster != was.SourceCluster {
		return nil, refused(wire.InconsistentClusterID, "The link %s follows the cluster %q, but %q is the cluster %q. Create another link for it.",
			l.Name, was.SourceCluster, l.From, l.SourceCluster)
	}
	if err := l.Check(im, rules); err != nil {
		return nil, err
	}
	return []Record{l}, nil
}

// RetiredAfter returns the names that stay retired when l replaces the definition was. A name is
// selected again if l has it in Topics and not in Retired, for example after a rehearsed failover.
func (l *ClusterLink) RetiredAfter(was *ClusterLink) []string {
	wanted := indexNames(l.Topics).exact
	for _, name := range l.Retired {
		delete(wanted, name)
	}
	return slices.DeleteFunc(slices.Clone(was.Retired), func(name string) bool { return wanted[name] })
}

func deleteLink(im *Image, l *ClusterLink) ([]Record, error) {
	for _, t := range im.LinkedTopics(l.Name) {
		if t.Copy.ReadOnly() {
			return nil, refused(wire.PolicyViolation, "The topic %s is still a read-only copy (%s). Take it over with `millrace link promote` or "+
				"`millrace link failover`, or exclude it with `millrace link alter` and delete it.", t.Name, t.Copy.State)
		}
	}
	return []Record{RemoveClusterLinkRecord{l.Name}}, nil
}

// CheckLinkLevel returns a *Refusal unless all nodes know cluster links.
func (im *Image) CheckLinkLevel() error {
	if im.ReachableLevel() < LinkLevel {
		return refused(wire.UnsupportedVersion, "Cluster links can be used when all nodes run Millrace 0.6.0 or later. Upgrade the other nodes first.")
	}
	return nil
}

// Check returns a *Refusal if the cluster cannot have a link with this definition. SourceCluster
// may still be empty.
func (l *ClusterLink) Check(im *Image, rules *Rules) error {
	if err := im.CheckLinkLevel(); err != nil {
		return err
	}
	switch {
	case !regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,63}$`).MatchString(l.Name): // it becomes the name of a file
		return refused(wire.InvalidRequest, "%.80q is not a valid name for a link. Use up to 64 letters, digits, '.', '_' and '-', "+
			"and begin with a letter or a digit.", l.Name)
	case l.From == "" || len(l.From) > maxLinkFrom:
		return refused(wire.InvalidRequest, "A link needs the bootstrap servers of its source, in at most %d bytes.", maxLinkFrom)
	case l.SourceCluster == im.clusterID:
		return refused(wire.InvalidRequest, "%q has the id of this cluster, %s, and a cluster cannot follow itself. "+
			"Give the source to --from, and the cluster that gets the copies to -b.", l.From, im.clusterID)
	case len(l.Topics)+len(l.Exclude) > maxLinkPatterns:
		return refused(wire.InvalidRequest, "A link can list %d topics. Select more with a pattern such as 'orders*'.", maxLinkPatterns)
	case l.Rate < 0 || l.ACLs > NoACLs:
		return refused(wire.InvalidRequest, "The rate or the choice of ACLs is out of range.")
	case l.ReplicationFactor < 0 || int(l.ReplicationFactor) > im.BrokerCount():
		return refused(wire.InvalidReplicationFactor, "The replication factor %d must lie between 1 and the number of brokers, %d.",
			l.ReplicationFactor, im.BrokerCount())
	}
	wildcards := strings.NewReplacer("*", "x", "?", "x")
	for _, pattern := range slices.Concat(l.Topics, l.Exclude) {
		if CheckName(wildcards.Replace(pattern)) != "" {
			return refused(wire.InvalidRequest, "%.300q is neither a topic name nor a pattern with * and ?, such as 'orders*'.", pattern)
		}
	}
	if at := slices.IndexFunc(l.Topics, Internal); at >= 0 {
		return refused(wire.InvalidRequest, "Each cluster has its own %s, so a link cannot copy it. Group offsets are copied without it.", l.Topics[at])
	}
	for _, name := range []string{"cleanup.policy", "delete.retention.ms"} {
		if _, set := l.Configs[name]; set {
			return refused(wire.InvalidConfig, "A link cannot override %s, because a copy needs the source's value to tell compaction from "+
				"lost records and to notice a missed tombstone. Change it at the source, or here after the promotion.", name)
		}
	}
	if _, result := checkConfigs(configValues(l.Configs), rules); result.Code != wire.None {
		return &Refusal{result.Code, result.Message}
	}
	return nil
}

// readOnlyCopy is the message for a client that tries to change a copy.
const readOnlyCopy = "The topic %s is a read-only copy of the link %s, so %s cannot be changed here. Change it at the source, or promote the topic."

// checkCopiedSettings refuses the records of a client if they change a setting that a link copies.
func checkCopiedSettings(im *Image, resource Resource, rs []Record) ResourceResult {
	if t := im.TopicByName(resource.Name); resource.Type == TopicResource && t.Copy.ReadOnly() {
		for _, r := range rs {
			if c, ok := r.(ConfigRecord); ok && slices.Contains(CopiedSettings, c.Name) {
				return refuseResource(resource, wire.PolicyViolation, readOnlyCopy, t.Name, t.Copy.Link, c.Name)
			}
		}
	}
	return ResourceResult{Resource: resource}
}

// isInTransit reports whether a promotion or a return is unfinished. Such a topic is not deleted,
// because it has the settings that lift the fence, or records that the source lacks.
func (t *Topic) isInTransit() bool { return t.Copy.ReadOnly() && (t.Copy.Fenced || t.Copy.Returning) }

const inTransit = "The topic may still be fenced at the source of its link, or have records that were not returned. " +
	"Run `millrace link return` first, or `millrace link failover` if the source is gone."
