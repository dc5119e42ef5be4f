package login

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
)

// lookForCertificates is how often the files of certificates are compared. A change counts when two
// looks in a row have found the same content, because key and certificate may be written one after
// the other.
const lookForCertificates = 10 * time.Second

// RenewCertificates looks for changed files of certificates, and takes them over. Connections that
// are open keep their keys.
func (ls *Listeners) RenewCertificates() {
	for name, l := range ls.byName() {
		if s := l.current.Load(); s.tls != nil {
			if err := ls.renew(l, s); err != nil {
				l.failed.Store(true)
				ls.o.Log.Error("the new certificates cannot be used; the old ones stay in use", "listener", name, "err", err)
			}
			l.warnOfExpiry(l.current.Load(), ls.o.Wall(), ls.o.Log)
		}
	}
}

// renew replaces the security of one listener if the content of its stores has changed. It returns
// an error once for each content that cannot be used.
func (ls *Listeners) renew(l *securedListener, s *listenerSecurity) error {
	next := s.under(ls.o.Config) // clients may have set other stores at run time
	stores := certs.StoresOf(next.setting)
	sum, err := stores.Sum()
	switch {
	case err != nil && l.failed.Load():
		return nil
	case err != nil:
		return err
	case sum == s.tls.material.Sum:
		l.failed.Store(false) // the old files are back
		return nil
	case sum == l.tried:
		return nil
	case sum != l.seen:
		l.seen = sum
		return nil
	}
	l.tried = sum
	material, err := stores.Load()
	if err != nil {
		return err
	}
	if err := next.mayReplace(material); err != nil {
		return err
	}
	if err := ls.takeOver(l, &loadedStores{stores, material}); err != nil {
		return err
	}
	l.tried = [sha256.Size]byte{}
	return nil
}

// mayReplace refuses certificates with which clients would no longer know this node, as Kafka does.
func (s *listenerSecurity) mayReplace(m *certs.Material) error {
	if len(m.Identities) == 0 {
		return errors.New("the private key is missing")
	}
	was, is := s.tls.material.Identities[0].Leaf, m.Identities[0].Leaf
	if a, b := certs.Subject(was), certs.Subject(is); a != b && !s.settings.Bool("ssl.allow.dn.changes") {
		return fmt.Errorf("the subject has changed from %s to %s; set ssl.allow.dn.changes=true to allow this", a, b)
	}
	if s.settings.Bool("ssl.allow.san.changes") {
		return nil
	}
	names := certs.Names(is)
	for _, name := range certs.Names(was) {
		if !slices.Contains(names, name) {
			return fmt.Errorf("the new certificate is not valid for %s; set ssl.allow.san.changes=true to allow this", name)
		}
	}
	return nil
}

// expiryWarnings says how long before the end of a certificate the log has a warning.
var expiryWarnings = []time.Duration{30 * 24 * time.Hour, 7 * 24 * time.Hour, 24 * time.Hour, 0}

func (l *securedListener) warnOfExpiry(s *listenerSecurity, now int64, log *slog.Logger) {
	end := s.tls.material.Expiry()
	if !end.Equal(l.expiry) {
		l.expiry, l.warned = end, 0
	}
	left, due := end.Sub(time.UnixMilli(now)), l.warned
	for due < len(expiryWarnings) && left <= expiryWarnings[due] {
		due++
	}
	if due == l.warned {
		return
	}
	l.warned = due
	message := "a certificate expires soon"
	if left <= 0 {
		message = "a certificate has expired, so clients refuse to connect"
	}
	log.Warn(message, "listener", s.listener.Name, "subject", certs.Subject(s.tls.material.Identities[0].Leaf), "expires", end)
}

// Certificate describes the certificate of a listener with TLS.
type Certificate struct {
	Listener string
	Expires  time.Time
	Failed   bool // the files have changed, and the new certificates cannot be used
}

// Certificates describes the certificates of all listeners with TLS, sorted by listener.
func (ls *Listeners) Certificates() (list []Certificate) {
	for name, l := range ls.byName() {
		if s := l.current.Load(); s.tls != nil {
			list = append(list, Certificate{name, s.tls.material.Expiry(), l.failed.Load()})
		}
	}
	slices.SortFunc(list, func(a, b Certificate) int { return strings.Compare(a.Listener, b.Listener) })
	return list
}
