package source

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/clientlogin"
	"github.com/millrace/millrace/internal/security/kerberos"
	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
)

// DirSetting names the directory with the login files.
const DirSetting = "millrace.link.dir"

const maxLoginBytes = 4 << 20

// login says how a link connects to its source. It comes from the link's file, which also names
// the addresses, so a request cannot send a login elsewhere. The AWS credentials of the node are used
// only if that file asks for them.
type login struct {
	clientlogin.Security
	file     string            // where the file is or should be, for messages
	settings map[string]string // nil without a file
	stores   [sha256.Size]byte // hash of the keystore and the truststore
	// unresolved has a warning for each value that seems to have a placeholder.
	unresolved []string
	users      int // clients that use this login; see sharedLogins
}

// readLogin reads the file of a link. A link without one connects without TLS and SASL.
func readLogin(dir string, link *meta.ClusterLink) (*login, error) {
	name := link.Name + ".properties"
	if filepath.Base(name) != name {
		return nil, fmt.Errorf("%.80q is not a valid name for a link", link.Name)
	}
	if dir == "" {
		return &login{file: fmt.Sprintf("%s in the directory %s (not set yet)", name, DirSetting)}, nil
	}
	if _, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("%s: %w; create the directory, or correct the setting", DirSetting, err)
	}
	l := &login{file: filepath.Join(dir, name)}
	if _, err := os.Lstat(l.file); errors.Is(err, fs.ErrNotExist) || belongsToDataDir(dir, name) {
		return l, nil
	}
	if err := l.read(link.From); err != nil {
		return nil, fmt.Errorf("the login file %s cannot be used: %s", l.file, text.Printable(err.Error()))
	}
	return l, nil
}

// belongsToDataDir reports whether a file is one of a node's own. With --secure the logins are in its
// data directory by default.
func belongsToDataDir(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, "meta.properties"))
	return (name == "meta.properties" || name == "client.properties") && err == nil
}

func (l *login) read(from string) error {
	if info, err := os.Stat(l.file); err == nil && (!info.Mode().IsRegular() || info.Size() > maxLoginBytes) {
		return fmt.Errorf("it must be a regular file of at most %s", text.Size(maxLoginBytes)) // the read of a pipe may never end
	}
	content, err := textfile.Read(l.file)
	if err != nil {
		return err
	}
	set, _, unresolved, err := config.ParseClient(filepath.Base(l.file), content)
	if err != nil {
		return err
	}
	l.settings = set
	l.unresolved = unresolved
	if !slices.Equal(addresses(set["bootstrap.servers"]), addresses(from)) {
		return fmt.Errorf("its bootstrap.servers must equal --from, so that the login is sent nowhere else; if that is the source, "+
			"write bootstrap.servers=%s without quotes", from)
	}
	if err := l.readSASL(); err != nil {
		return err
	}
	stores := certs.StoresOf(func(key string) string { return set[key] })
	if set["security.protocol"] == "" && (stores != certs.Stores{} || cmp.Or(set["sasl.jaas.config"], set["sasl.password"]) != "") {
		return errors.New("its login has no effect without security.protocol; add SASL_SSL, SASL_PLAINTEXT or SSL")
	}
	if !strings.HasSuffix(set["security.protocol"], "SSL") {
		return nil
	}
	if err := stores.CheckFiles(); err != nil {
		return err
	}
	if l.stores, err = stores.Sum(); err != nil {
		return err
	}
	l.TLS, err = clientlogin.ReadTLS(set)
	return err
}

// errNoCredentials replaces the errors of the JAAS parser. After a misplaced quote, the word that
// they show is a part of the password.
var errNoCredentials = errors.New(`sasl.jaas.config is missing, malformed, or does not fit sasl.mechanism; for SCRAM write on one line: ` +
	`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="..." password="...";`)

func (l *login) readSASL() error {
	err := l.ReadSASL(l.settings)
	switch err = cmp.Or(l.CheckMechanism(), err); {
	case errors.Is(err, clientlogin.ErrJAAS) && l.MayHaveProvider():
		return fmt.Errorf("sasl.jaas.config is malformed, or does not fit sasl.mechanism; write on one line, with options like name=\"value\" "+
			"before the semicolon: sasl.jaas.config=%s", sasl.Example(l.Mechanism))
	case errors.Is(err, clientlogin.ErrJAAS):
		return errNoCredentials
	case err != nil || !l.Login:
		return err
	case l.Mechanism == sasl.GSSAPI:
		return l.readKerberos()
	case l.MayHaveProvider():
		return l.ReadProvider(l.settings, clientlogin.Process{IsNode: true, JavaProperty: config.JavaProperty})
	case l.User == "" || l.Secret == "":
		return errNoCredentials
	}
	return nil
}

func (l *login) readKerberos() error {
	line, err := sasl.ParseJAAS(l.settings["sasl.jaas.config"])
	if err != nil {
		return errNoCredentials
	}
	principal, _, err := krbconfig.LoginOf(line, l.settings["sasl.kerberos.service.name"], config.ClientKerberos())
	if err != nil {
		return fmt.Errorf("sasl.jaas.config: %w", err)
	}
	l.User = principal.Principal.String()
	l.Kerberos = kerberos.NewInitiator(principal)
	return nil
}

// addresses returns a list of bootstrap servers in a form that does not depend on its spelling.
func addresses(list string) []string {
	all := config.BootstrapServers(map[string]string{"bootstrap.servers": strings.ToLower(list)})
	all = slices.DeleteFunc(all, func(address string) bool { return address == "" })
	for i := range all {
		all[i] = clientlogin.WithPort(all[i])
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (l *login) equal(other *login) bool {
	return other != nil && l.stores == other.stores && maps.Equal(l.settings, other.settings)
}

// authenticates reports whether the link proves its identity, with SASL or a client certificate.
func (l *login) authenticates() bool {
	return l.Login || cmp.Or(l.settings["ssl.keystore.location"], l.settings["ssl.keystore.key"]) != ""
}

// String returns the protocol and the user.
func (l *login) String() string {
	protocol := cmp.Or(l.settings["security.protocol"], "PLAINTEXT")
	if l.Login {
		protocol += " with " + l.Mechanism
	}
	if user := cmp.Or(l.ProviderUser(), l.User); user != "" {
		protocol += " as " + text.Printable(user)
	}
	return protocol
}

func (l *login) connect(link *meta.ClusterLink, extra []kgo.Opt) (*kgo.Client, error) {
	seeds := addresses(link.From)
	if len(seeds) == 0 {
		return nil, errors.New("the link has no address; use --from HOST:PORT")
	}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.OffsetFetch), 9) // later versions name topics only by id
	options := []kgo.Opt{
		kgo.SeedBrokers(seeds...),
		kgo.ClientID("millrace-link-" + link.Name),
		kgo.Dialer(l.dial),
		kgo.MaxVersions(versions),
		kgo.DisableClientMetrics(),
		kgo.RequestRetries(len(seeds) + 2),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}
	kafka, err := kgo.NewClient(slices.Concat(l.Options(), options, extra)...)
	if err != nil {
		return nil, fmt.Errorf("--from %s is not a list such as HOST:PORT,HOST:PORT: %s", text.Printable(link.From), text.Printable(err.Error()))
	}
	return kafka, nil
}

// dial limits the time of the TLS handshake, too, and remembers the address in its error.
func (l *login) dial(ctx context.Context, network, address string) (net.Conn, error) {
	limited, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := l.Dial(limited, network, address)
	if err == nil {
		return conn, nil
	}
	if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		// The client library tries another broker after this error, but not after that of a context.
		err = &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
	}
	return nil, &addressError{address, err}
}
