// Package identity creates and keeps the files with which a secure server proves who it is: the
// certificate authority, the certificate of the node, the first user, and the files for clients.
//
// A node gets its certificate in one of three ways. The first node of a cluster creates a CA
// (Create). A further node sends a token of Invite to that node (Join). Nodes that share a directory
// of CreateSecrets issue their own certificates at each start (IssueFromSecrets).
package identity

import (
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
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/join"
)

// Files in the first data directory of a server that runs with --secure. Kafka ignores such names.
const (
	AuthorityFile = engine.SecurePrefix + "authority.pem" // private key and certificate of the CA, on the first node only
	TrustedFile   = engine.SecurePrefix + "ca.pem"        // certificate of the CA; not secret
	NodeFile      = engine.SecurePrefix + "node.pem"      // private key and certificate of this node
	UsersFile     = engine.SecurePrefix + "users"         // the first user with its password
	clusterFile   = engine.SecurePrefix + "cluster"       // how other nodes reach the cluster (invite.go)
	inviteFiles   = engine.SecurePrefix + "join-"         // begins the files about join tokens (package join)

	PropertiesFile  = "client.properties" // settings for Java clients, Kafka's tools and the commands of millrace
	librdkafkaFile  = "client.librdkafka" // settings for librdkafka, such as kcat -F
	EnvironmentFile = "client.env"        // variables for the commands and for programs, for a shell
	FirstUser       = "admin"
	nodeName        = "millrace-node" // name in the certificates of all nodes
)

// RestoredUsers is the file of first users in the restored directory of a secure node. Without such a
// file, the server would invent a password that is not valid.
const RestoredUsers = "# This cluster was restored from a backup. Its users have the passwords that they had then.\n"

// Settings returns the defaults of a server that runs with --secure. All clients need TLS and a
// login, and may do what ACLs allow. Other nodes need a certificate of the CA. fresh says that no
// broker has used the directory.
func Settings(dir string, fresh bool) map[string]string {
	set := map[string]string{
		"listeners":                                "SASL_SSL://:9092",
		"listener.security.protocol.map":           "SASL_SSL:SASL_SSL,SSL:SSL,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SSL",
		"sasl.enabled.mechanisms":                  "SCRAM-SHA-512,SCRAM-SHA-256",
		"ssl.keystore.location":                    filepath.Join(dir, NodeFile),
		"ssl.truststore.location":                  filepath.Join(dir, TrustedFile),
		"listener.name.controller.ssl.client.auth": "required",
		"authorizer.class.name":                    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                              "User:" + FirstUser + ";User:CN=" + nodeName,
		"millrace.first.users.file":                filepath.Join(dir, UsersFile),
		"millrace.link.dir":                        dir,
	}
	if fresh {
		// The nodes of a new cluster wait while the user starts one after the other with a join token.
		set["initial.broker.registration.timeout.ms"] = strconv.FormatInt(join.Valid.Milliseconds(), 10)
	}
	return set
}

// Exists reports whether a directory has the certificate of a node, or was restored from the
// backup of a secure cluster.
func Exists(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, NodeFile)); err == nil {
		return true
	}
	users, _ := os.ReadFile(filepath.Join(dir, UsersFile)) // other directories have no such file
	return string(users) == RestoredUsers
}

// Create creates the files that are missing in dir, the first of the data directories.
// hosts are the names of the node in its settings.
func Create(dir string, dirs, hosts []string) error {
	if _, err := os.Stat(filepath.Join(dir, NodeFile)); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, one := range dirs {
		if err := createPrivate(one); err != nil {
			return err
		}
	}
	now := time.Now()
	text, err := os.ReadFile(filepath.Join(dir, AuthorityFile))
	var authority *certs.Authority
	if err == nil { // the user has copied it from another node, or an earlier start was interrupted
		authority, err = certs.ParseAuthority(text)
	} else if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, TrustedFile)); err == nil {
			return refuse(Failed, "join_interrupted", dir+" belongs to a secure cluster, but has no certificate for this node",
				"the start with a join token was interrupted: create another token with millrace cluster join-token on the first node")
		}
		authority, err = certs.NewAuthority("Millrace authority", now)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", AuthorityFile, err)
	}
	secret, err := authority.Secret()
	if err != nil {
		return err
	}
	node, err := authority.Issue(pkix.Name{CommonName: nodeName}, ownHosts(hosts), now)
	if err != nil {
		return err
	}
	users, err := os.ReadFile(filepath.Join(dir, UsersFile))
	if errors.Is(err, fs.ErrNotExist) {
		users, err = []byte(FirstUser+":"+rand.Text()+"\n"), nil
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
		{AuthorityFile, secret, 0o600},
		{TrustedFile, authority.Public(), 0o644},
		{UsersFile, users, 0o600},
		{NodeFile, node, 0o600},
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

// LogUnknownHosts warns if a new certificate cannot have the name or the addresses of this machine.
func LogUnknownHosts(log *slog.Logger) {
	_, nameErr := os.Hostname()
	_, addressErr := net.InterfaceAddrs()
	if err := errors.Join(nameErr, addressErr); err != nil {
		log.Warn("the name or the addresses of this machine cannot be read, so a new certificate lacks them", "err", err,
			"remedy", "add AF_NETLINK to RestrictAddressFamilies of the systemd unit, or name the address in advertised.listeners")
	}
}

// ownHosts returns the names and addresses at which others may reach this node.
func ownHosts(configured []string) []string {
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	add := func(host string) {
		if host != "" && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	if name, err := os.Hostname(); err == nil {
		add(name)
	}
	addresses, _ := net.InterfaceAddrs() // LogUnknownHosts reports the error
	for _, a := range addresses {
		if ip, ok := a.(*net.IPNet); ok && !ip.IP.IsLinkLocalUnicast() {
			add(ip.IP.String())
		}
	}
	for _, host := range configured {
		add(host)
	}
	return hosts
}
