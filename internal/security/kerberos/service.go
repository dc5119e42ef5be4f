package kerberos

import (
	"bytes"
	"cmp"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
)

// A Service has the keys of the principal of a listener, and follows the changes of its keytab. Any
// goroutine may use it.
type Service struct {
	login   krbconfig.Login
	log     *slog.Logger
	current atomic.Pointer[serviceState] // nil until the files could be used
	failed  atomic.Bool

	mu      sync.Mutex // held while the files are read
	conf    *krb5Conf  // nil until it could be read
	content []byte     // content of the keytab from which current was made
	logged  string     // the last error of Refresh
}

// serviceState is all that an Acceptor needs from files. It is immutable.
type serviceState struct {
	keys         *keys
	defaultRealm string
	skew         time.Duration
}

// NewService returns the service of a login with a keytab. It reads no file.
func NewService(login krbconfig.Login, log *slog.Logger) *Service {
	return &Service{login: login, log: log}
}

// Load reads the keytab, and krb5.conf at the first time. After an error the old keys stay in use.
func (s *Service) Load() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.loadLocked()
	return err
}

// Refresh is Load with the result in the log, once for each change. It reports whether the service
// has new keys.
func (s *Service) Refresh() (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed, err := s.loadLocked()
	switch {
	case err == nil:
		s.logged = ""
		if changed {
			k := s.current.Load().keys
			s.log.Info("took over the keys of a keytab", "keytab", s.login.Keytab, "principal", k.principal.String(), "version", k.entries[0].KVNO)
		}
	case err.Error() == s.logged:
	case s.current.Load() == nil:
		s.logged = err.Error()
		s.log.Error("logins with GSSAPI fail until the files of Kerberos can be used", "err", err)
	default:
		s.logged = err.Error()
		s.log.Error("the new keytab cannot be used; the old keys stay in use", "err", err)
	}
	return changed
}

// Failed reports whether the last attempt to read the files has failed.
func (s *Service) Failed() bool { return s.failed.Load() }

func (s *Service) loadLocked() (changed bool, err error) {
	defer func() { s.failed.Store(err != nil) }()
	if s.conf == nil {
		if s.conf, err = readKrb5Conf(s.login.Environment); err != nil {
			return false, err
		}
	}
	content, err := readFile(s.login.Keytab)
	if err != nil || (s.content != nil && bytes.Equal(content, s.content)) {
		return false, err
	}
	k, err := parseKeytab(s.login.Keytab, content, s.login.Principal, s.conf.defaultRealm)
	if err != nil {
		return false, err
	}
	s.content = content
	// A broker asks no KDC, so it also works without a krb5.conf.
	s.current.Store(&serviceState{keys: k, defaultRealm: cmp.Or(s.conf.defaultRealm, k.principal.Realm), skew: s.conf.skew})
	return true, nil
}
