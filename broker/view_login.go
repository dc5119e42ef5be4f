package broker

import (
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"

	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
)

// A server that shows a View to other machines can protect it as the first listener for clients is
// protected: with its certificate, its users and the ACLs.

// Errors of View.Admit.
var (
	ErrLogin  = errors.New("the user does not exist, or the password is wrong")
	ErrDenied = errors.New("the user may not describe the cluster")
)

func (v View) firstListener() *listenerSecurity {
	return v.n.securityOf(v.n.config.Listeners()[0].Name)
}

// TLS returns the current configuration of the first listener for clients, or nil if it has no TLS.
// The caller must not change it.
func (v View) TLS() *tls.Config { return v.n.tlsOf(v.firstListener().listener.Name) }

// Admit returns nil if the user can log in with this password at the first listener for clients,
// and may describe the cluster. It computes for some milliseconds, for unknown users as well.
func (v View) Admit(user, password string, from netip.Addr) error {
	n := v.n
	if s := v.firstListener().sasl; s == nil || !n.hasPassword(s, user, password) {
		n.logins.failed.Add(1)
		return ErrLogin
	}
	if rules := n.permissions.rules; rules != nil {
		who := &acl.Caller{Principal: principal{userType, user}.String(), Host: from.Unmap()}
		if ok, rule := rules.Allowed(n.image(), who, meta.OpDescribe, meta.ACLCluster, meta.ClusterName); !ok {
			return fmt.Errorf("%w; an administrator can allow it: %s", ErrDenied, acl.Remedy(who, meta.OpDescribe, meta.ACLCluster, meta.ClusterName, rule))
		}
	}
	return nil
}

// hasPassword reports whether one of the mechanisms of a listener accepts the password.
func (n *Node) hasPassword(s *saslListener, user, password string) (accepted bool) {
	for _, mechanism := range s.mechanisms {
		if m, ok := sasl.ScramOf(mechanism); ok {
			want, known := n.scramCredential(m, user)
			got := m.Credential(m.Salted(sasl.Secret(password), want.Salt, want.Iterations), want.Salt, want.Iterations)
			accepted = subtle.ConstantTimeCompare(got.StoredKey, want.StoredKey) == 1 && known || accepted
		} else if mechanism == sasl.Plain {
			_, done, _ := (&sasl.PlainServer{Passwords: s.passwords}).Step([]byte("\x00" + user + "\x00" + password))
			accepted = done || accepted
		}
	}
	return accepted
}
