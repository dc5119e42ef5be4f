package broker

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
)

// A server that shows a View to other machines can protect it as the first listener for clients is
// protected: with its certificate, its users and the ACLs.

// Errors of View.Admit.
var (
	ErrLogin  = errors.New("the user does not exist, or the password is wrong")
	ErrDenied = errors.New("the user may not describe the cluster")
)

// firstListener returns the controller listener on a node without the broker role.
func (v View) firstListener() string {
	if all := v.n.config.Listeners(); len(all) > 0 {
		return all[0].Name
	}
	return v.n.config.ControllerListener().Name
}

// TLS returns the current configuration of the first listener for clients, or nil if it has no TLS.
// The caller must not change it. A node with only the controller role has the certificate of its
// controller listener, but does not ask for that of a node.
func (v View) TLS() *tls.Config {
	c := v.n.listeners.TLS(v.firstListener())
	if c != nil && config.ControllerOnly(v.n.config) {
		c = c.Clone()
		c.ClientAuth = tls.NoClientCert
		c.VerifyConnection = nil
		c.GetConfigForClient = nil
	}
	return c
}

// Admit returns nil if the user can log in with this password at the first listener for clients,
// and may describe the cluster. A node with only the controller role accepts the users with SCRAM. It
// computes for some milliseconds, for unknown users as well.
func (v View) Admit(user, password string, from netip.Addr) error {
	n := v.n
	var accepted bool
	if config.ControllerOnly(n.config) {
		accepted = n.listeners.AcceptsStoredPassword(user, password)
	} else {
		accepted = n.listeners.AcceptsPassword(v.firstListener(), user, password)
	}
	if !accepted {
		return ErrLogin
	}
	if rules := n.permissions.rules; rules != nil {
		who := &acl.Caller{Principal: login.User(user).String(), Host: from.Unmap()}
		if ok, rule := rules.Allowed(n.image(), who, meta.OpDescribe, meta.ACLCluster, meta.ClusterName); !ok {
			return fmt.Errorf("%w; an administrator can allow it: %s", ErrDenied, acl.Remedy(who, meta.OpDescribe, meta.ACLCluster, meta.ClusterName, rule))
		}
	}
	return nil
}
