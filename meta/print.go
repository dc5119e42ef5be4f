package meta

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/sasl"
)

// Describe prints a record on one line, for traces and offline tools.
func Describe(r Record) string {
	switch r := r.(type) {
	case TopicRecord:
		return fmt.Sprintf("topic %s id=%s", r.Name, r.ID)
	case PartitionRecord:
		return fmt.Sprintf("partition %s/%d %s", r.TopicID, r.Number, r.Partition)
	case PartitionChangeRecord:
		var b strings.Builder
		fmt.Fprintf(&b, "partition change %s/%d", r.TopicID, r.Number)
		if r.Leader != LeaderUnchanged {
			fmt.Fprintf(&b, " leader=%d", r.Leader)
		}
		for _, f := range []struct {
			name string
			ids  []int32
		}{{"replicas", r.Replicas}, {"isr", r.ISR}, {"elr", r.ELR}, {"lastKnownElr", r.LastKnownELR}, {"adding", r.Adding}, {"removing", r.Removing}} {
			if f.ids != nil {
				fmt.Fprintf(&b, " %s=%v", f.name, f.ids)
			}
		}
		if r.Dirs != nil {
			fmt.Fprintf(&b, " dirs=%v", r.Dirs)
		}
		if r.Unclean {
			b.WriteString(" unclean")
		}
		if r.Recovered {
			b.WriteString(" recovered")
		}
		if r.Handover != nil {
			fmt.Fprintf(&b, " handover=%s", *r.Handover)
		}
		if r.AllowsLate != nil {
			fmt.Fprintf(&b, " allowsLate=%t", *r.AllowsLate)
		}
		if r.Comparison != nil {
			b.WriteString(r.Comparison.text())
		}
		return b.String()
	case RemoveTopicRecord:
		return fmt.Sprintf("remove topic id=%s", r.ID)
	case ConfigRecord:
		if r.Remove {
			return fmt.Sprintf("config %s remove %s", r.Resource, r.Name)
		}
		return fmt.Sprintf("config %s %s=%q", r.Resource, r.Name, r.Value)
	case BrokerRegistrationRecord:
		return fmt.Sprintf("register %s", &r.Broker)
	case BrokerFenceRecord:
		return fmt.Sprintf("fence broker=%d epoch=%d fenced=%t", r.ID, r.Epoch, r.Fenced)
	case BrokerShutdownRecord:
		return fmt.Sprintf("shut down broker=%d epoch=%d", r.ID, r.Epoch)
	case UnregisterBrokerRecord:
		return fmt.Sprintf("unregister broker=%d epoch=%d", r.ID, r.Epoch)
	case ProducerIDsRecord:
		return fmt.Sprintf("producer ids broker=%d epoch=%d next=%d", r.Broker, r.BrokerEpoch, r.Next)
	case FeatureLevelRecord:
		return fmt.Sprintf("feature %s=%d", r.Name, r.Level)
	case ClusterRecord:
		return fmt.Sprintf("cluster id=%s", r.ID)
	case TailLostRecord:
		return fmt.Sprintf("tail lost broker=%d", r.Broker)
	case DurableRecord:
		if r.Since != 0 {
			return fmt.Sprintf("durable since=%d", r.Since)
		}
		return "durable"
	case TopicDurableRecord:
		return r.text()
	case ControllerRegistrationRecord:
		return fmt.Sprintf("register %s", &r.Controller)
	case UnregisterControllerRecord:
		return fmt.Sprintf("unregister controller=%d", r.ID)
	case NodeRecord:
		return r.Node.String()
	case RemoveNodeRecord:
		return fmt.Sprintf("remove node %d", r.ID)
	case ScramCredentialRecord:
		return fmt.Sprintf("scram user=%q %s", r.User, r.Credential)
	case RemoveScramCredentialRecord:
		return fmt.Sprintf("remove scram user=%q %s", r.User, sasl.Scram(r.Mechanism))
	case ScramSecretRecord:
		return r.String()
	case TokenRecord:
		return r.Token.String()
	case Demotion:
		return r.describe()
	case RemoveTokenRecord:
		return fmt.Sprintf("remove token %q", r.ID)
	case ForwardedRecord:
		return r.describe()
	case ACLRecord:
		if r.Remove {
			return "remove acl " + r.ACL.String()
		}
		return "acl " + r.ACL.String()
	case QuotaRecord:
		if r.Remove {
			return fmt.Sprintf("quota %s remove %s", &r.Entity, r.Key)
		}
		return fmt.Sprintf("quota %s %s=%v", &r.Entity, r.Key, r.Value)
	case RemoteListRecord:
		return r.List.String()
	case RemoteSegmentRecord:
		s := &r.Segment
		return fmt.Sprintf("remote segment %s/%d offsets=[%d,%d) bytes=%d name=%016x epochs=%v",
			r.TopicID, r.Partition, s.Base, s.End, s.Bytes, s.Name, r.Epochs)
	case RemoteStartRecord:
		return fmt.Sprintf("remote start %s/%d offset=%d", r.TopicID, r.Partition, r.Start)
	case RemoteTimeRecord:
		return fmt.Sprintf("remote time %d", r.At)
	case RemoteForgetRecord:
		return fmt.Sprintf("remote forget %s/%d generation=%d before=%d", r.TopicID, r.Partition, r.Generation, r.Before)
	case BucketFolderRecord:
		return fmt.Sprintf("bucket folder %q former mark %q", r.Name, r.FormerMark)
	case LocalStartRecord:
		return fmt.Sprintf("local start %s/%d broker=%d start=%d", r.TopicID, r.Partition, r.Broker, r.Start)
	case FormerListRecord:
		return "former " + r.List.String()
	case BucketMarkRecord:
		return fmt.Sprintf("bucket mark %q", r.Name)
	case ClusterLink:
		return r.describe()
	case RemoveClusterLinkRecord:
		return fmt.Sprintf("remove link %q", r.Name)
	case TopicCopyRecord:
		return r.describe()
	case LinkedACLRecord:
		return fmt.Sprintf("link %q has created acl %s", r.Link, &r.ACL)
	}
	return fmt.Sprintf("%T", r)
}

// String prints the whole image, one item a line. Equal images give equal text.
func (im *Image) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "index %d; cluster %q; next producer id %d; %d topics, %d partitions\n",
		im.index, im.clusterID, im.nextProducerID, im.TopicCount(), im.partitions)
	if im.durableSince > 0 {
		fmt.Fprintf(&b, "durable since %d\n", im.durableSince)
	}
	im.EachFeature(func(name string, level int16) bool {
		fmt.Fprintf(&b, "feature %s=%d\n", name, level)
		return true
	})
	im.EachBroker(func(br *Broker) bool {
		fmt.Fprintf(&b, "%s\n", br)
		return true
	})
	im.EachController(func(c *Controller) bool {
		fmt.Fprintf(&b, "%s\n", c)
		return true
	})
	im.EachNode(func(m *Node) bool {
		fmt.Fprintf(&b, "%s\n", m)
		return true
	})
	im.settings.each(func(r Resource, m map[string]string) bool {
		fmt.Fprintf(&b, "config %s%s\n", r, settings(m))
		return true
	})
	im.EachScramUser(func(user string, cs []ScramCredential) bool {
		fmt.Fprintf(&b, "user %q %v\n", user, cs)
		return true
	})
	im.EachToken(func(t *Token) bool {
		fmt.Fprintln(&b, t)
		return true
	})
	im.EachTopic(func(t *Topic) bool {
		fmt.Fprintf(&b, "topic %s id=%s%s\n", t.Name, t.ID, settings(t.Config))
		if t.durableSince > 0 {
			fmt.Fprintf(&b, "  durable since %d\n", t.durableSince)
		}
		for i := range t.Partitions {
			fmt.Fprintf(&b, "  %d %s\n", i, t.Partitions[i])
		}
		return true
	})
	im.eachDemotion(func(r Record) { fmt.Fprintln(&b, Describe(r)) })
	im.remote.eachRecord(func(r Record) { fmt.Fprintln(&b, Describe(r)) })
	im.eachForwarded(func(r Record) { fmt.Fprintln(&b, Describe(r)) })
	im.eachLinkRecord(func(r Record) { fmt.Fprintln(&b, Describe(r)) })
	im.EachACL(func(a *ACL) bool {
		fmt.Fprintf(&b, "acl %s\n", a)
		return true
	})
	im.EachQuota(func(e *QuotaEntity, values map[string]float64) bool {
		fmt.Fprintf(&b, "quota %s", e)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			fmt.Fprintf(&b, " %s=%v", key, values[key])
		}
		b.WriteByte('\n')
		return true
	})
	return b.String()
}

func settings(m map[string]string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, " %s=%q", name, m[name])
	}
	return b.String()
}

// String prints the state of the partition.
func (p Partition) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "replicas=%v isr=%v", p.Replicas, p.ISR)
	if len(p.ELR) > 0 {
		fmt.Fprintf(&b, " elr=%v", p.ELR)
	}
	if len(p.LastKnownELR) > 0 {
		fmt.Fprintf(&b, " lastKnownElr=%v", p.LastKnownELR)
	}
	if p.Reassignment != nil {
		fmt.Fprintf(&b, " adding=%v removing=%v", p.Reassignment.Adding, p.Reassignment.Removing)
	}
	fmt.Fprintf(&b, " leader=%d leaderEpoch=%d partitionEpoch=%d", p.Leader, p.LeaderEpoch, p.PartitionEpoch)
	if p.LastUncleanEpoch != 0 {
		fmt.Fprintf(&b, " lastUncleanEpoch=%d", p.LastUncleanEpoch)
	}
	if p.Recovering {
		b.WriteString(" recovering")
	}
	if p.Handover != NoHandover {
		fmt.Fprintf(&b, " handover=%s", p.Handover)
	}
	if p.AllowsLate {
		b.WriteString(" allowsLate")
	}
	if p.Comparison != nil {
		b.WriteString(p.Comparison.text())
	}
	if len(p.Dirs) > 0 {
		fmt.Fprintf(&b, " dirs=%v", p.Dirs)
	}
	return b.String()
}

// String prints the registration.
func (br *Broker) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "broker %d brokerEpoch=%d", br.ID, br.Epoch)
	if br.Rack != "" {
		fmt.Fprintf(&b, " rack=%s", br.Rack)
	}
	if br.Fenced {
		b.WriteString(" fenced")
	}
	if br.ShutdownOffset != 0 {
		fmt.Fprintf(&b, " shutdownOffset=%d", br.ShutdownOffset)
	}
	for _, e := range br.Endpoints {
		fmt.Fprintf(&b, " %s://%s:%d", e.Name, e.Host, e.Port)
	}
	if !br.Incarnation.IsZero() {
		fmt.Fprintf(&b, " incarnation=%s", br.Incarnation)
	}
	if len(br.Directories) > 0 {
		fmt.Fprintf(&b, " dirs=%v", br.Directories)
	}
	if len(br.Cordoned) > 0 {
		fmt.Fprintf(&b, " cordoned=%v", br.Cordoned)
	}
	if br.InterBroker != "" {
		fmt.Fprintf(&b, " interBroker=%s", br.InterBroker)
	}
	b.WriteString(settings(br.Defaults))
	return b.String()
}

// String prints the member of the metadata quorum.
func (m *Node) String() string {
	role := "observer"
	if m.Votes {
		role = "voter"
	}
	return fmt.Sprintf("%s %d raft=%x directory=%s %s:%d", role, m.ID, m.Raft, m.Directory, m.Host, m.Port)
}

// String returns the name of the resource as Kafka's tools print it.
func (r Resource) String() string {
	switch {
	case r.Type == TopicResource:
		return "topic " + r.Name
	case r.Type == BrokerResource && r.Name == "":
		return "brokers (default)"
	case r.Type == BrokerResource:
		return "broker " + r.Name
	case r.Type == SubscriptionResource:
		return "client-metrics " + r.Name
	case r.Type == GroupResource:
		return "group " + r.Name
	}
	return fmt.Sprintf("resource type %d %s", r.Type, r.Name)
}
