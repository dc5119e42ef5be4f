//go:build linux && !386 && !arm

package servercmd

import (
	"context"
	"crypto/rand"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/join"
	"github.com/millrace/millrace/internal/tools/backup"
)

// Files in the first data directory of a server that runs with --secure. Kafka ignores such names.
const (
	authorityFile = engine.SecurePrefix + "authority.pem" // private key and certificate of the CA, on the first node only
	trustedFile   = engine.SecurePrefix + "ca.pem"        // certificate of the CA; not secret
	nodeFile      = engine.SecurePrefix + "node.pem"      // private key and certificate of this node
	usersFile     = engine.SecurePrefix + "users"         // the first user with its password
	clusterFile   = engine.SecurePrefix + "cluster"       // how other nodes reach the cluster (cluster_join.go)
	inviteFiles   = engine.SecurePrefix + "join-"         // begins the files about join tokens (package join)

	propertiesFile  = "client.properties" // for Java clients, Kafka's tools and the commands of millrace
	librdkafkaFile  = "client.librdkafka" // for librdkafka, such as kcat -F
	environmentFile = "client.env"        // for a shell: variables for the commands and for programs
	firstUser       = "admin"
	nodeName        = "millrace-node" // in the certificates of all nodes
)

// secureSettings are the defaults of a server that runs with --secure. All clients need TLS and a
// login, and may do what ACLs allow. Other nodes need a certificate of the CA.
func secureSettings(dir string) map[string]string {
	set := map[string]string{
		"listeners":                                "SASL_SSL://:9092",
		"listener.security.protocol.map":           "SASL_SSL:SASL_SSL,SSL:SSL,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SSL",
		"sasl.enabled.mechanisms":                  "SCRAM-SHA-512,SCRAM-SHA-256",
		"ssl.keystore.location":                    filepath.Join(dir, nodeFile),
		"ssl.truststore.location":                  filepath.Join(dir, trustedFile),
		"listener.name.controller.ssl.client.auth": "required",
		"authorizer.class.name":                    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                              "User:" + firstUser + ";User:CN=" + nodeName,
		"millrace.first.users.file":                filepath.Join(dir, usersFile),
	}
	if isNew([]string{dir}) {
		// The nodes of a new cluster wait while the user starts one after the other with a join token.
		set["initial.broker.registration.timeout.ms"] = strconv.FormatInt(join.Valid.Milliseconds(), 10)
	}
	return set
}

// loadSecureConfig loads the configuration for --secure. The first start creates the CA, the
// certificate of this node and the first user. A directory that was secured stays so without the
// flag, unless there is a configuration file. A server with a join token gets its certificate from
// another node instead, and one with --secrets issues it. dir is the directory with these files, or
// "" without --secure.
func loadSecureConfig(ctx context.Context, f serverFlags, log *slog.Logger) (cfg *config.Config, dir string, err error) {
	switch {
	case f.secrets != "" && f.join != "":
		return nil, "", cli.NewFailure(cli.ExitUsage, "usage", "--secrets and --join cannot be combined",
			"a node with the secrets of its cluster needs no token")
	case f.secrets == "" && f.certificateNames != nil:
		return nil, "", cli.NewFailure(cli.ExitUsage, "usage", "--certificate-name needs --secrets",
			"without it the certificate has the names in listeners and advertised.listeners")
	}
	f.secure = f.secure || f.join != "" || f.secrets != ""
	cfg, wrong := loadConfig(f, nil) // the configuration may be valid only with the defaults of --secure
	if wrong != nil && !f.secure && f.config != "" {
		return nil, "", wrong
	}
	dir = f.dataDir
	if dir == "" && wrong == nil {
		dir = cfg.DataDirs()[0]
	}
	if dir == "" {
		other, err := loadConfig(f, secureSettings(""))
		if err != nil {
			if !f.secure {
				err = wrong
			}
			return nil, "", err
		}
		dir = other.DataDirs()[0]
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, "", err
	}
	if !f.secure && (f.config != "" || !wasSecured(dir)) {
		return cfg, "", wrong
	}
	if cfg, err = loadConfig(f, secureSettings(dir)); err != nil {
		return nil, "", err
	}
	for _, l := range cfg.Listeners() {
		if l.Protocol != "SASL_SSL" {
			return nil, "", fmt.Errorf("--secure: the listener %s has the protocol %s; "+
				"write SASL_SSL://%s, or give it SASL_SSL in listener.security.protocol.map", l.Name, l.Protocol, l.Address())
		}
	}
	config.RequireSecureListeners(cfg)
	if cfg.String("authorizer.class.name") == "" {
		return nil, "", errors.New("--secure needs an authorizer: remove authorizer.class.name from the configuration")
	}
	dirs := cfg.DataDirs()
	if f.dataDir != "" {
		dirs = []string{dir}
	}
	if f.secrets != "" {
		return cfg, dir, issueFromSecrets(f, dir, dirs, cfg, log)
	}
	if f.join != "" {
		if err := joinCluster(ctx, f.join, dir, dirs, cfg); err != nil {
			return nil, "", err
		}
	}
	return cfg, dir, createIdentity(dir, dirs, cfg)
}

// wasSecured reports whether a directory has the certificate of a node, or was restored from the
// backup of a secure cluster.
func wasSecured(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, nodeFile)); err == nil {
		return true
	}
	users, _ := os.ReadFile(filepath.Join(dir, usersFile)) // other directories have no such file
	return string(users) == backup.RestoredUsers
}

// createIdentity creates the files that are missing in dir, the first of the data directories.
func createIdentity(dir string, dirs []string, cfg *config.Config) error {
	if _, err := os.Stat(filepath.Join(dir, nodeFile)); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, one := range dirs {
		if err := createPrivate(one); err != nil {
			return err
		}
	}
	now := time.Now()
	text, err := os.ReadFile(filepath.Join(dir, authorityFile))
	var authority *certs.Authority
	if err == nil { // the user has copied it from another node, or an earlier start was interrupted
		authority, err = certs.ParseAuthority(text)
	} else if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, trustedFile)); err == nil {
			return cli.NewFailure(cli.ExitFailed, "join_interrupted", dir+" belongs to a secure cluster, but has no certificate for this node",
				"the start with a join token was interrupted: create another token with millrace cluster join-token on the first node")
		}
		authority, err = certs.NewAuthority("Millrace authority", now)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", authorityFile, err)
	}
	secret, err := authority.Secret()
	if err != nil {
		return err
	}
	node, err := authority.Issue(pkix.Name{CommonName: nodeName}, ownHosts(cfg), now)
	if err != nil {
		return err
	}
	users, err := os.ReadFile(filepath.Join(dir, usersFile))
	if errors.Is(err, fs.ErrNotExist) {
		users, err = []byte(firstUser+":"+rand.Text()+"\n"), nil
	}
	if err != nil {
		return err
	}
	// The certificate of the node comes last, because it marks the others as complete.
	for _, file := range []struct {
		name string
		text []byte
		mode os.FileMode
	}{
		{authorityFile, secret, 0o600},
		{trustedFile, authority.Public(), 0o644},
		{usersFile, users, 0o600},
		{nodeFile, node, 0o600},
	} {
		if err := certs.WriteSecret(filepath.Join(dir, file.name), file.text, file.mode); err != nil {
			return err
		}
	}
	return nil
}

// createPrivate creates a data directory that only the user of the server can read. The logs have
// the records of all topics, and the keys of the users. An existing directory stays as it is.
func createPrivate(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// ownHosts returns the names and addresses at which others may reach this node.
func ownHosts(cfg *config.Config) []string {
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	add := func(host string) {
		if host != "" && !slices.Contains(hosts, host) && !(config.Listener{Host: host}).Everywhere() {
			hosts = append(hosts, host)
		}
	}
	if name, err := os.Hostname(); err == nil {
		add(name)
	}
	addresses, _ := net.InterfaceAddrs() // without them the certificate is for the other names
	for _, a := range addresses {
		if ip, ok := a.(*net.IPNet); ok && !ip.IP.IsLinkLocalUnicast() {
			add(ip.IP.String())
		}
	}
	for _, l := range slices.Concat(cfg.Listeners(), cfg.AdvertisedListeners(), []config.Listener{cfg.ControllerListener(), cfg.AdvertisedController()}) {
		add(l.Host)
	}
	for _, v := range cfg.Voters() {
		if int(v.ID) == cfg.Int("node.id") {
			add(v.Host)
		}
	}
	return hosts
}

// clientFiles writes the files with which clients connect. It returns their directory, or "" if
// they exist already or the server does not run with --secure. A controller has no address for them.
func clientFiles(cfg *config.Config, address string) (dir string, err error) {
	users := cfg.String("millrace.first.users.file")
	dir = filepath.Dir(users)
	if address == "" || filepath.Base(users) != usersFile || cfg.Source("millrace.first.users.file") != config.Default {
		return "", nil
	}
	if _, err := os.Stat(filepath.Join(dir, environmentFile)); err == nil {
		return "", nil
	}
	text, err := textfile.Read(users)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil // it is not needed any more, and may have been deleted
	}
	if err != nil {
		return "", err
	}
	user, password := firstLogin(text)
	if user == "" {
		return "", nil // the file has only lines of Kafka's --add-scram
	}
	ca, err := os.ReadFile(filepath.Join(dir, trustedFile))
	if err != nil {
		return "", err
	}
	address = reachable(address)
	trusted := filepath.Join(dir, trustedFile)
	files := map[string]string{
		propertiesFile: fmt.Sprintf(`# For Java clients, Kafka's tools (--command-config) and the commands of millrace (--command-config).
# On another machine, write the address of this one into bootstrap.servers.
bootstrap.servers=%s
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";
ssl.truststore.type=PEM
ssl.truststore.certificates=%s
`, address, inJAASProperty(user), inJAASProperty(password), strings.ReplaceAll(strings.TrimSpace(string(ca)), "\n", "\\n\\\n")),
		librdkafkaFile: fmt.Sprintf(`# For librdkafka, such as kcat -F %s
bootstrap.servers=%s
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.username=%s
sasl.password=%s
ssl.ca.location=%s
`, librdkafkaFile, address, user, password, trusted),
		environmentFile: fmt.Sprintf(`# For a shell: . %s
export MILLRACE_BROKERS=%[2]s
export MILLRACE_COMMAND_CONFIG=%[3]s
export KCAT_CONFIG=%[4]s
# For programs of your own:
export KAFKA_BOOTSTRAP_SERVERS=%[2]s
export KAFKA_SECURITY_PROTOCOL=SASL_SSL
export KAFKA_SASL_MECHANISM=SCRAM-SHA-512
export KAFKA_SASL_USERNAME=%[5]s
export KAFKA_SASL_PASSWORD=%[6]s
export KAFKA_SSL_CA_LOCATION=%[7]s
`, environmentFile, address, shellWord(filepath.Join(dir, propertiesFile)), shellWord(filepath.Join(dir, librdkafkaFile)),
			shellValue(user), shellValue(password), shellWord(trusted)),
	}
	for _, name := range []string{propertiesFile, librdkafkaFile, environmentFile} { // the last one marks all as complete
		if err := certs.WriteSecret(filepath.Join(dir, name), []byte(files[name]), 0o600); err != nil {
			return "", err
		}
	}
	return dir, nil
}

// firstLogin returns the first line of the form alice:password in a file of first users. The user
// may have written the file.
func firstLogin(text string) (user, password string) {
	for line := range strings.Lines(text) {
		user, password, ok := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		if user = strings.TrimSpace(user); ok && !strings.HasPrefix(user, "#") && !strings.Contains(user, "=[") {
			return user, password
		}
	}
	return "", ""
}

// inJAASProperty escapes a text for quotes in a JAAS line, and then for a properties file. Java
// reads that file as Latin-1.
func inJAASProperty(text string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		switch {
		case unit == '\\':
			b.WriteString(`\\\\`)
		case unit == '"':
			b.WriteString(`\\"`)
		case unit > '~':
			fmt.Fprintf(&b, `\u%04x`, unit)
		default:
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}

// shellValue quotes a text for a shell, unless it has only letters and digits.
func shellValue(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		return shellWord(text)
	}
	return text
}

// shellWord quotes a path for a shell.
func shellWord(path string) string { return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'" }
