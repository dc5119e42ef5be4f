package login

import (
	"crypto/rand"
	"sync"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/sasl"
)

// A node gets the metadata, and with it the SCRAM users, only over a connection that needs a login.
// So the controller listener looks for a SCRAM user in three places:
//
//  1. the JAAS line of the listener;
//  2. the metadata that this node has on its disk;
//  3. millrace.first.users.file, while that metadata has never had a user.
//
// The listener between brokers takes the users of its JAAS line only from nodes, and only if the
// brokers replicate over it. Many files have a line with a placeholder for a password there.

// nodeUser names the credential of a user for one mechanism.
type nodeUser struct {
	name      string
	mechanism sasl.Scram
}

// nodeUsers returns credentials, which it derives at its first call.
type nodeUsers func() map[nodeUser]sasl.Credential

// usersOf returns the users that the JAAS lines of some logins accept.
func usersOf(logins ...*config.NodeLogin) nodeUsers {
	return sync.OnceValue(func() map[nodeUser]sasl.Credential {
		users := map[nodeUser]sasl.Credential{}
		for _, login := range logins {
			m, _ := sasl.ScramOf(login.Mechanism) // other mechanisms accept no users
			for name, password := range login.Accepted {
				salt := sasl.NewSalt()
				users[nodeUser{name, m}] = m.Credential(m.Salted(password, salt, sasl.DefaultIterations), salt, sasl.DefaultIterations)
			}
		}
		return users
	})
}

// readFirstNodeUsers returns the users of millrace.first.users.file.
func (ls *Listeners) readFirstNodeUsers() map[nodeUser]sasl.Credential {
	list, err := readFirstUsers(ls.o.Config.String(firstUsersFile), ls.o.Log)
	if err != nil {
		ls.o.Log.Error("other nodes cannot log in as the first users", "setting", firstUsersFile, "err", err)
	}
	users := map[nodeUser]sasl.Credential{}
	for _, u := range list {
		users[nodeUser{u.Name, u.Mechanism}] = u.Mechanism.Credential([]byte(u.Salted), u.Salt, u.Iterations)
	}
	return users
}

// unknownSalts returns the key for the salts of unknown users while the node has no users.
var unknownSalts = sync.OnceValue(rand.Text)

// newScramServer returns the side of a listener in one login with SCRAM.
func (ls *Listeners) newScramServer(s *saslListener, m sasl.Scram) sasl.Server {
	configured := func(user string) (sasl.Credential, bool) {
		c, ok := s.nodeUsers()[nodeUser{user, m}]
		return c, ok
	}
	if !s.ofNodes {
		server := &sasl.ScramServer{Mechanism: m, LookupToken: ls.tokenLookup(m),
			Lookup: func(user string) (sasl.Credential, bool) { return ls.scramCredential(m, user) }}
		if s.nodeUsers != nil && ls.replicatesOver(s.name) {
			server.LookupNode = configured
		}
		return server
	}
	return &sasl.ScramServer{Mechanism: m, Lookup: func(user string) (sasl.Credential, bool) {
		if c, ok := configured(user); ok {
			return c, true
		}
		if im := ls.image.Load(); im != nil && im.ScramSecret() != nil {
			return storedCredential(im, m, user)
		}
		if c, ok := ls.firstUsers()[nodeUser{user, m}]; ok {
			return c, true
		}
		return m.Unknown([]byte(unknownSalts()), user, sasl.DefaultIterations), false
	}}
}

// replicatesOver reports whether other brokers connect to a listener for clients as nodes.
func (ls *Listeners) replicatesOver(listener string) bool {
	set := config.InterBrokerOf(ls.o.Config)
	return set.Listener == listener && (set.Required || ls.founders.Load() == foundersSeparate)
}
