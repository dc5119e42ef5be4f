package login

import (
	"context"
	"crypto/tls"
	"errors"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
)

// BrokerDialer returns the dialer for connections to a listener for clients of other brokers. It uses
// the settings of this broker's listener with that name, as they are at each attempt.
func (ls *Listeners) BrokerDialer(listener string) peer.Dialer {
	return peer.Dialer{
		TLS:    func(host string) *tls.Config { return ls.tlsTo(listener, host) },
		Login:  func(ctx context.Context, host string) (sasl.Client, error) { return ls.loginAt(ctx, listener, host) },
		Failed: func(err *peer.SetupError) { ls.noteNodeFailure(listener, err) },
	}
}

// CheckBrokerLogin returns an error if this broker cannot log in at that listener of other brokers.
func (ls *Listeners) CheckBrokerLogin(listener string) error {
	if s := ls.securityOf(listener); s != nil && s.sasl != nil {
		return s.sasl.noOwn
	}
	return nil
}

// In a container, the controller listener of a broker may have borrowed the protection of the listener
// between brokers (config.InterBroker.Borrowed). Nodes with both roles have done the same, but nodes
// with only the controller role cannot. The first image tells which of them have created the cluster.
const (
	foundersUnknown  int32 = iota // the borrowed protection is tried first
	foundersCombined              // it is required
	foundersSeparate              // it is not used
)

var errBorrowedProtection = errors.New("the other node does not use the protection of the listener between brokers, which this cluster requires")

// NoteImage tells the listeners about a new cluster image.
func (ls *Listeners) NoteImage(im *meta.Image) {
	ls.image.Store(im)
	switch {
	case im.CreatedSeparate():
		ls.founders.Store(foundersSeparate)
	case im.ClusterID() != "":
		ls.founders.Store(foundersCombined)
	}
}

// skips reports whether this node leaves out a part of the protection when it connects to other nodes.
func (ls *Listeners) skips(borrowed bool) bool {
	return borrowed && ls.founders.Load() == foundersSeparate
}

// ControllerLessProtected reports whether the controller listener admits nodes with less protection than
// the listener between brokers. It must not serve records then.
func (ls *Listeners) ControllerLessProtected() bool {
	set := config.InterBrokerOf(ls.o.Config)
	return set.Required || (set.Borrowed() && ls.founders.Load() != foundersCombined)
}
