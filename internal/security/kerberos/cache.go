package kerberos

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
)

// cachePath returns the file of the ticket cache of a login.
func cachePath(login krbconfig.Login, conf *krb5Conf) (string, error) {
	uid := strconv.Itoa(os.Getuid())
	usual := strings.NewReplacer("%{uid}", uid, "%{euid}", uid, "%{USERID}", uid, "%{TEMP}", "/tmp", "%{username}", os.Getenv("USER")).
		Replace(cmp.Or(conf.word("libdefaults default_ccache_name"), "/tmp/krb5cc_%{uid}"))
	name := cmp.Or(login.Cache, login.Environment.Cache, usual)
	switch kind, rest, hasKind := strings.Cut(name, ":"); {
	case !hasKind || strings.Contains(kind, "/"):
		return name, nil
	case strings.EqualFold(kind, "FILE"):
		return rest, nil
	case kind == "DIR" && strings.HasPrefix(rest, ":"):
		return rest[1:], nil
	case kind == "DIR":
		return cacheInDirectory(rest, login, conf), nil
	}
	return "", fmt.Errorf("the ticket cache %s is not a file, and only files can be read; "+
		"run `export KRB5CCNAME=FILE:/tmp/krb5cc_%s` and then kinit, or use a keytab", name, uid)
}

// cacheInDirectory returns the cache of the login's principal, or else the primary cache. kinit
// keeps one cache for each principal in such a directory.
func cacheInDirectory(dir string, login krbconfig.Login, conf *krb5Conf) string {
	name, _ := readFile(filepath.Join(dir, "primary")) // without it MIT's library uses tkt
	primary := filepath.Join(dir, cmp.Or(strings.TrimSpace(string(name)), "tkt"))
	paths := []string{primary}
	entries, _ := os.ReadDir(dir) // readCache reports a failure, for the primary cache
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "tkt") {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	for _, path := range paths {
		content, _ := readFile(path) // parseCache refuses nil
		owner, _, ok := parseCache(content)
		if want := wantedOwner(login, conf, owner); want.IsZero() || (ok && want.Equal(owner)) {
			return path
		}
	}
	return primary
}

// wantedOwner returns the principal of a login with its realm. It is zero if any owner will do.
func wantedOwner(login krbconfig.Login, conf *krb5Conf, owner principal) principal {
	return principal{Names: login.Principal.Names, Realm: cmp.Or(login.Principal.Realm, conf.defaultRealm, owner.Realm)}
}

// readCache returns the ticket-granting ticket in the ticket cache of a login.
func readCache(login krbconfig.Login, conf *krb5Conf, now time.Time) (*credential, error) {
	path, err := cachePath(login, conf)
	if err != nil {
		return nil, err
	}
	content, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no ticket cache %s; run kinit, or use a keytab", path)
	}
	if err != nil {
		return nil, err
	}
	owner, tgt, ok := parseCache(content)
	want := wantedOwner(login, conf, owner)
	switch {
	case !ok:
		return nil, fmt.Errorf("%s is not a ticket cache, or is incomplete; run kinit", path)
	case !want.IsZero() && !want.Equal(owner):
		return nil, fmt.Errorf("the ticket cache %s belongs to %s, not to %s; run kinit for that principal", path, quoted(owner), quoted(want))
	case tgt == nil:
		return nil, fmt.Errorf("the ticket cache %s has no ticket-granting ticket; run kinit", path)
	case !now.Before(tgt.end):
		return nil, fmt.Errorf("the ticket of %s in %s expired at %s; run kinit", quoted(owner), path, timeText(tgt.end))
	case !isUsable(tgt.key):
		return nil, fmt.Errorf("the ticket in %s has a key of the type %s, and only AES is supported", path, typeName(tgt.key.KeyType))
	}
	return tgt, nil
}

// parseCache returns the owner of a ticket cache, and its ticket-granting ticket that ends last, or
// nil. It reads the versions 3 and 4 of MIT's format. The library's parser would allocate what the
// counts in a damaged file say.
func parseCache(content []byte) (owner principal, tgt *credential, ok bool) {
	r := &cacheReader{rest: content}
	version := r.number(2)
	if version != 0x0503 && version != 0x0504 {
		return owner, nil, false
	}
	if version == 0x0504 {
		r.take(r.number(2)) // header
	}
	owner = r.principal()
	for len(r.rest) > 0 {
		c := &credential{client: r.principal(), server: r.principal()}
		if version == 0x0503 {
			r.take(2) // the type of the key stands twice
		}
		c.key = types.EncryptionKey{KeyType: int32(r.number(2)), KeyValue: r.data()}
		r.take(8) // times of the authentication and of the start
		c.end = time.Unix(int64(r.number(4)), 0)
		r.take(9)     // end of renewals, a flag for user-to-user tickets, flags
		for range 2 { // addresses, authorization data
			for n := r.number(4); n > 0 && !r.short; n-- {
				r.take(2)
				r.data()
			}
		}
		c.ticket, _ = r.data(), r.data()
		if c.client.Equal(owner) && c.server.Equal(ticketGranter(owner.Realm, owner.Realm)) && (tgt == nil || c.end.After(tgt.end)) {
			tgt = c
		}
	}
	return owner, tgt, !r.short && !owner.IsZero()
}

// cacheReader reads the fields of a ticket cache. After the end it returns zeros.
type cacheReader struct {
	rest  []byte
	short bool // a field has reached beyond the end
}

func (r *cacheReader) take(n uint32) (b []byte) {
	if uint64(n) > uint64(len(r.rest)) {
		r.rest, r.short = nil, true
		return nil
	}
	b, r.rest = r.rest[:n], r.rest[n:]
	return b
}

// number reads a number of up to four bytes in big endian.
func (r *cacheReader) number(size uint32) uint32 {
	var b [4]byte
	copy(b[4-size:], r.take(size))
	return binary.BigEndian.Uint32(b[:])
}

func (r *cacheReader) data() []byte { return r.take(r.number(4)) }

func (r *cacheReader) principal() (p principal) {
	r.take(4) // type of the name
	names := r.number(4)
	for p.Realm = string(r.data()); names > 0 && !r.short; names-- {
		p.Names = append(p.Names, string(r.data()))
	}
	return p
}
