package web

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/sasl"
)

// Node is the part of broker.View that a Login needs.
type Node interface {
	TakesPasswords(listener string) bool
	NeedsCertificate(listener string) bool
	PasswordMechanism(listener, user, password string) string
	MetadataIndex() int64
}

// NewLogin returns these errors for a service that must stay off.
var (
	ErrNoPasswords = errors.New("clients of this cluster log in with certificates, tokens or Kerberos")
	ErrExposed     = errors.New("other machines can reach this address, and the cluster has no login")
)

// ErrWrongPassword is the error of a failed login.
var ErrWrongPassword = errors.New("the user does not exist, or the password is wrong")

// ErrNoListener is returned by NewLogin on a node with only the controller role.
var ErrNoListener = errors.New("this node has only the controller role; use a broker")

// loginPause follows each failed login. One password is checked at a time.
const loginPause = 100 * time.Millisecond

// Login checks the users of a service over HTTP as a Kafka listener does.
type Login struct {
	Listener string // the listener for clients whose users apply, and through which the service connects
	Required bool   // false if the cluster has no login

	node     Node
	insecure bool
	checking chan struct{} // the channel has an element while a password is checked
}

// NewLogin chooses the listener. loopback says that only this machine can reach the service.
// insecure lets other machines use it without a login, and without TLS.
func NewLogin(node Node, cfg *config.Config, loopback, insecure bool) (*Login, error) {
	listeners := cfg.Listeners()
	if len(listeners) == 0 {
		return nil, ErrNoListener
	}
	l := &Login{Listener: listeners[0].Name, node: node, insecure: insecure, checking: make(chan struct{}, 1)}
	withPassword := slices.IndexFunc(listeners, func(l config.Listener) bool { return node.TakesPasswords(l.Name) && !node.NeedsCertificate(l.Name) })
	switch {
	case withPassword >= 0:
		l.Listener, l.Required = listeners[withPassword].Name, true
	case slices.ContainsFunc(listeners, func(l config.Listener) bool { return l.SASL() || node.NeedsCertificate(l.Name) }):
		return nil, ErrNoPasswords
	case !loopback && !insecure:
		return nil, ErrExposed
	default:
		// In containers, the brokers reach each other only at the addresses of this listener.
		inner := strings.ToUpper(cfg.String("inter.broker.listener.name"))
		if slices.ContainsFunc(listeners, func(l config.Listener) bool { return l.Name == inner }) {
			l.Listener = inner
		}
	}
	return l, nil
}

// NoLogin returns a login without a listener. It is required, and accepts no password.
func NoLogin(node Node) *Login {
	return &Login{Required: true, node: node, checking: make(chan struct{}, 1)}
}

// NeedsTLS reports whether a request must be refused, because a password would cross the network
// without encryption.
func (l *Login) NeedsTLS(r *http.Request) bool {
	return l.Required && !l.insecure && r.TLS == nil && !Peer(r).IsLoopback()
}

// User is a user whose password was right. The zero value is the user of a cluster without a login.
type User struct {
	Name, Mechanism string
	// The password stays in memory, because each new connection to a broker needs it.
	Password   sasl.Secret
	verifiedAt atomic.Int64 // the index of the metadata when the password was checked
}

// Principal returns the name of the user in ACLs.
func (u *User) Principal() string { return "User:" + cmp.Or(u.Name, "ANONYMOUS") }

// Verify checks a password. It returns ErrWrongPassword, or the error of the context while it waits
// for other checks.
func (l *Login) Verify(ctx context.Context, name, password string) (*User, error) {
	select {
	case l.checking <- struct{}{}:
		defer func() { <-l.checking }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	u := &User{Name: name, Password: sasl.Secret(password)}
	u.verifiedAt.Store(l.node.MetadataIndex())
	if u.Mechanism = l.node.PasswordMechanism(l.Listener, name, password); u.Mechanism == "" {
		time.Sleep(loginPause)
		return nil, ErrWrongPassword
	}
	return u, nil
}

// StillValid reports whether a user still exists with its password. It checks the password only
// after a change of the metadata, so a service may call it for each request.
func (l *Login) StillValid(u *User) bool {
	index := l.node.MetadataIndex()
	if index != u.verifiedAt.Load() && l.node.PasswordMechanism(l.Listener, u.Name, string(u.Password)) != u.Mechanism {
		return false
	}
	u.verifiedAt.Store(index)
	return true
}

// Peer returns the address from which a request has come.
func Peer(r *http.Request) netip.Addr {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address is not on loopback
	return peer.Addr().Unmap()
}
