package meta

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/wire"
)

// kind is the first byte of an encoded record. docs/format.md has the fields of each kind and
// version under "The metadata log".
type kind byte

const (
	kindTopic              kind = 1
	kindPartition          kind = 2
	kindPartitionChange    kind = 3
	kindRemoveTopic        kind = 4
	kindConfig             kind = 5
	kindBrokerRegistration kind = 6
	kindBrokerFence        kind = 7
	kindProducerIDs        kind = 8
	kindFeatureLevel       kind = 9
	kindCluster            kind = 10
	kindTailLost           kind = 11
	kindBrokerShutdown     kind = 12
	kindUnregisterBroker   kind = 13
	kindDurable            kind = 14
	kindNode               kind = 15
	kindRemoveNode         kind = 16
	kindScramCredential    kind = 17
	kindRemoveScram        kind = 18
	kindScramSecret        kind = 19
	kindACL                kind = 20
	kindQuota              kind = 21
	kindRemoteList         kind = 22
	kindRemoteSegment      kind = 23
	kindRemoteStart        kind = 24
	kindRemoteTime         kind = 25
	kindRemoteForget       kind = 26
	kindBucketMark         kind = 27
	kindToken              kind = 30
	kindRemoveToken        kind = 31
	kindBucketFolder       kind = 32
	kindFormerList         kind = 33
	kindLocalStart         kind = 34
	kindForwarded          kind = 36

	kindControllerRegistration kind = 28
	kindUnregisterController   kind = 29
)

// newest returns the latest version of this kind that the code knows.
func (k kind) newest() byte {
	switch k {
	case kindPartition, kindPartitionChange:
		return 8
	case kindBrokerRegistration:
		return 2
	case kindTopicCopy:
		return 1
	}
	return 0
}

// versionOf returns the oldest version that can hold the record. So releases without clusters can
// still read the log of a single node.
func versionOf(r Record) byte {
	newer := false
	switch r := r.(type) {
	case PartitionRecord:
		p := &r.Partition
		if version := partitionVersion(p.Comparison, p.Handover != NoHandover, p.AllowsLate); version > 0 {
			return version
		}
		newer = p.Dirs != nil || p.Reassignment != nil || p.LastUncleanEpoch != 0 || p.Recovering
	case PartitionChangeRecord:
		if version := partitionVersion(r.Comparison, r.Handover != nil, r.AllowsLate != nil); version > 0 {
			return version
		}
		newer = r.Adding != nil || r.Removing != nil || r.Dirs != nil || r.Unclean || r.Recovered
	case BrokerRegistrationRecord:
		if r.Broker.InterBroker != "" || len(r.Broker.Defaults) > 0 || r.Broker.Cordoned != nil {
			return 2
		}
		newer = r.Broker.ShutdownOffset != 0 || r.Broker.Directories != nil
	case TopicCopyRecord:
		newer = len(r.Copy.Missed) > 0
	}
	if newer {
		return 1
	}
	return 0
}

// partitionVersion returns the version that the fields from version 2 on need, or 0.
func partitionVersion(x *Comparison, hasHandover, hasAllowsLate bool) byte {
	switch {
	case hasAllowsLate:
		return max(5, x.version())
	case hasHandover:
		return max(3, x.version())
	}
	return x.version()
}

func (TopicRecord) kind() kind                 { return kindTopic }
func (PartitionRecord) kind() kind             { return kindPartition }
func (PartitionChangeRecord) kind() kind       { return kindPartitionChange }
func (RemoveTopicRecord) kind() kind           { return kindRemoveTopic }
func (ConfigRecord) kind() kind                { return kindConfig }
func (BrokerRegistrationRecord) kind() kind    { return kindBrokerRegistration }
func (BrokerFenceRecord) kind() kind           { return kindBrokerFence }
func (ProducerIDsRecord) kind() kind           { return kindProducerIDs }
func (FeatureLevelRecord) kind() kind          { return kindFeatureLevel }
func (ClusterRecord) kind() kind               { return kindCluster }
func (TailLostRecord) kind() kind              { return kindTailLost }
func (BrokerShutdownRecord) kind() kind        { return kindBrokerShutdown }
func (UnregisterBrokerRecord) kind() kind      { return kindUnregisterBroker }
func (DurableRecord) kind() kind               { return kindDurable }
func (NodeRecord) kind() kind                  { return kindNode }
func (RemoveNodeRecord) kind() kind            { return kindRemoveNode }
func (ScramCredentialRecord) kind() kind       { return kindScramCredential }
func (RemoveScramCredentialRecord) kind() kind { return kindRemoveScram }
func (ScramSecretRecord) kind() kind           { return kindScramSecret }
func (ACLRecord) kind() kind                   { return kindACL }
func (QuotaRecord) kind() kind                 { return kindQuota }

// AppendRecord appends the encoded record to dst.
func AppendRecord(dst []byte, r Record) []byte {
	version := versionOf(r)
	dst = append(dst, byte(r.kind()), version)
	switch r := r.(type) {
	case TopicRecord:
		dst = appendString(dst, r.Name)
		dst = append(dst, r.ID[:]...)
	case PartitionRecord:
		p := &r.Partition
		dst = append(dst, r.TopicID[:]...)
		dst = binary.AppendVarint(dst, int64(r.Number))
		dst = appendIDs(dst, p.Replicas)
		dst = appendIDs(dst, p.ISR)
		dst = appendIDs(dst, p.ELR)
		dst = appendIDs(dst, p.LastKnownELR)
		dst = binary.AppendVarint(dst, int64(p.Leader))
		dst = binary.AppendVarint(dst, int64(p.LeaderEpoch))
		dst = binary.AppendVarint(dst, int64(p.PartitionEpoch))
		if version >= 1 {
			moving := p.moving()
			dst = appendIDs(dst, moving.Adding)
			dst = appendIDs(dst, moving.Removing)
			dst = appendUUIDs(dst, p.Dirs)
			dst = binary.AppendVarint(dst, int64(p.LastUncleanEpoch))
			dst = appendFlag(dst, p.Recovering)
		}
		if version >= 3 {
			dst = appendFlag(append(dst, byte(p.Handover)), p.Comparison != nil)
		}
		if p.Comparison != nil {
			dst = p.Comparison.append(dst, version)
		}
		if version >= 5 {
			dst = appendFlag(dst, p.AllowsLate)
		}
	case PartitionChangeRecord:
		dst = append(dst, r.TopicID[:]...)
		dst = binary.AppendVarint(dst, int64(r.Number))
		dst = binary.AppendVarint(dst, int64(r.Leader))
		dst = appendIDs(dst, r.Replicas)
		dst = appendIDs(dst, r.ISR)
		dst = appendIDs(dst, r.ELR)
		dst = appendIDs(dst, r.LastKnownELR)
		if version >= 1 {
			dst = appendIDs(dst, r.Adding)
			dst = appendIDs(dst, r.Removing)
			dst = appendUUIDs(dst, r.Dirs)
			dst = appendFlag(dst, r.Unclean)
			dst = appendFlag(dst, r.Recovered)
		}
		if version >= 4 {
			dst = appendFlag(dst, r.Handover != nil)
		}
		if r.Handover != nil {
			dst = append(dst, byte(*r.Handover))
		}
		if version >= 3 {
			dst = appendFlag(dst, r.Comparison != nil)
		}
		if r.Comparison != nil {
			dst = r.Comparison.append(dst, version)
		}
		if version >= 5 {
			dst = appendFlag(dst, r.AllowsLate != nil)
		}
		if r.AllowsLate != nil {
			dst = appendFlag(dst, *r.AllowsLate)
		}
	case RemoveTopicRecord:
		dst = append(dst, r.ID[:]...)
	case ConfigRecord:
		dst = append(dst, byte(r.Resource.Type))
		dst = appendString(dst, r.Resource.Name)
		dst = appendString(dst, r.Name)
		dst = appendString(dst, r.Value)
		dst = appendFlag(dst, r.Remove)
	case BrokerRegistrationRecord:
		b := &r.Broker
		dst = binary.AppendVarint(dst, int64(b.ID))
		dst = binary.AppendVarint(dst, b.Epoch)
		dst = append(dst, b.Incarnation[:]...)
		dst = binary.AppendUvarint(dst, uint64(len(b.Endpoints)))
		for _, e := range b.Endpoints {
			dst = appendString(dst, e.Name)
			dst = appendString(dst, e.Host)
			dst = binary.AppendVarint(dst, int64(e.Port))
			dst = binary.AppendVarint(dst, int64(e.Protocol))
		}
		dst = appendString(dst, b.Rack)
		dst = appendFlag(dst, b.Fenced)
		if version >= 1 {
			dst = binary.AppendVarint(dst, b.ShutdownOffset)
			dst = appendUUIDs(dst, b.Directories)
		}
		if version >= 2 {
			dst = appendString(dst, b.InterBroker)
			dst = appendSettings(dst, b.Defaults)
			dst = appendUUIDs(dst, b.Cordoned)
		}
	case ControllerRegistrationRecord:
		c := &r.Controller
		dst = append(appendVarints(dst, int64(c.ID), c.Epoch, int64(c.Level)), c.Incarnation[:]...)
	case UnregisterControllerRecord:
		dst = binary.AppendVarint(dst, int64(r.ID))
	case BrokerFenceRecord:
		dst = binary.AppendVarint(dst, int64(r.ID))
		dst = binary.AppendVarint(dst, r.Epoch)
		dst = appendFlag(dst, r.Fenced)
	case BrokerShutdownRecord:
		dst = binary.AppendVarint(dst, int64(r.ID))
		dst = binary.AppendVarint(dst, r.Epoch)
	case UnregisterBrokerRecord:
		dst = binary.AppendVarint(dst, int64(r.ID))
		dst = binary.AppendVarint(dst, r.Epoch)
	case ProducerIDsRecord:
		dst = binary.AppendVarint(dst, int64(r.Broker))
		dst = binary.AppendVarint(dst, r.BrokerEpoch)
		dst = binary.AppendVarint(dst, r.Next)
	case FeatureLevelRecord:
		dst = appendString(dst, r.Name)
		dst = binary.AppendVarint(dst, int64(r.Level))
	case ClusterRecord:
		dst = appendString(dst, r.ID)
	case TailLostRecord:
		dst = binary.AppendVarint(dst, int64(r.Broker))
	case DurableRecord:
		dst = binary.AppendVarint(dst, r.Since)
	case TopicDurableRecord:
		dst = r.append(dst)
	case NodeRecord:
		m := &r.Node
		dst = binary.AppendVarint(dst, int64(m.ID))
		dst = binary.AppendVarint(dst, int64(m.Raft))
		dst = append(dst, m.Directory[:]...)
		dst = appendString(dst, m.Host)
		dst = binary.AppendVarint(dst, int64(m.Port))
		dst = appendFlag(dst, m.Votes)
	case RemoveNodeRecord:
		dst = binary.AppendVarint(dst, int64(r.ID))
	case ScramCredentialRecord:
		c := &r.Credential
		dst = appendString(dst, r.User)
		dst = append(dst, byte(c.Mechanism))
		dst = binary.AppendVarint(dst, int64(c.Iterations))
		dst = appendBytes(dst, c.Salt)
		dst = appendBytes(dst, c.StoredKey)
		dst = appendBytes(dst, c.ServerKey)
	case RemoveScramCredentialRecord:
		dst = appendString(dst, r.User)
		dst = append(dst, byte(r.Mechanism))
	case ScramSecretRecord:
		dst = appendBytes(dst, r.Secret)
	case Demotion:
		dst = r.append(dst)
	case TokenRecord:
		dst = r.Token.append(dst)
	case RemoveTokenRecord:
		dst = appendString(dst, r.ID)
	case ForwardedRecord:
		dst = r.append(dst)
	case ACLRecord:
		dst = appendACL(dst, &r.ACL)
		dst = appendFlag(dst, r.Remove)
	case QuotaRecord:
		for _, name := range []QuotaName{r.Entity.User, r.Entity.ClientID, r.Entity.IP} {
			dst = append(dst, byte(name.Kind))
			dst = appendString(dst, name.Name)
		}
		dst = appendString(dst, r.Key)
		dst = binary.BigEndian.AppendUint64(dst, math.Float64bits(r.Value))
		dst = appendFlag(dst, r.Remove)
	case RemoteListRecord:
		dst = r.List.append(dst)
	case RemoteSegmentRecord:
		dst = appendVarints(append(dst, r.TopicID[:]...), int64(r.Partition))
		dst = appendEpochs(r.Segment.append(dst), r.Epochs)
	case RemoteStartRecord:
		dst = appendVarints(append(dst, r.TopicID[:]...), int64(r.Partition), r.Start)
	case RemoteTimeRecord:
		dst = binary.AppendVarint(dst, r.At)
	case RemoteForgetRecord:
		dst = appendVarints(append(dst, r.TopicID[:]...), int64(r.Partition), int64(r.Generation), r.Before)
	case BucketFolderRecord:
		dst = appendString(appendString(dst, r.Name), r.FormerMark)
	case LocalStartRecord:
		dst = appendVarints(append(dst, r.TopicID[:]...), int64(r.Partition), int64(r.Broker), r.Start)
	case FormerListRecord:
		dst = r.List.append(dst)
	case BucketMarkRecord:
		dst = appendString(dst, r.Name)
	case ClusterLink:
		dst = r.append(dst)
	case RemoveClusterLinkRecord:
		dst = appendString(dst, r.Name)
	case TopicCopyRecord:
		dst = r.append(dst)
	case LinkedACLRecord:
		dst = appendACL(appendString(dst, r.Link), &r.ACL)
	default:
		panic(fmt.Sprintf("meta: %T has no encoding", r))
	}
	return dst
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendACL(dst []byte, a *ACL) []byte {
	dst = append(dst, byte(a.Resource), byte(a.Pattern))
	dst = appendString(dst, a.Name)
	dst = appendString(dst, a.Principal)
	dst = appendString(dst, a.Host)
	return append(dst, byte(a.Operation), byte(a.Permission))
}

func appendSettings(dst []byte, m map[string]string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m)))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		dst = appendString(appendString(dst, name), m[name])
	}
	return dst
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func appendFlag(dst []byte, on bool) []byte {
	if on {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func appendIDs(dst []byte, ids []int32) []byte {
	if ids == nil {
		return append(dst, 0)
	}
	dst = binary.AppendUvarint(dst, uint64(len(ids))+1)
	for _, id := range ids {
		dst = binary.AppendVarint(dst, int64(id))
	}
	return dst
}

func appendUUIDs(dst []byte, ids []wire.UUID) []byte {
	if ids == nil {
		return append(dst, 0)
	}
	dst = binary.AppendUvarint(dst, uint64(len(ids))+1)
	for i := range ids {
		dst = append(dst, ids[i][:]...)
	}
	return dst
}
