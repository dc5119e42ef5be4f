package replica

import (
	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
)

// TopicConfig has the settings of a topic.
type TopicConfig = config.TopicConfig

// FrameHeader is the header of a message between brokers.
type FrameHeader = peer.Header

// FrameKind is the kind of a message between brokers.
type FrameKind = peer.Kind

// PeerIdentity says which broker is at the other end of a connection.
type PeerIdentity = peer.Identity

// These types measure which replica is slower than the others. See Options.Watch.
type (
	Watch        = demotion.Watch
	WatchProbe   = demotion.Probe
	WatchReplica = demotion.Replica
)
