package linktest

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// WithAuthorizer turns ACLs on for all clients but those of a plaintext listener.
var WithAuthorizer = []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}

// passwordMark is a part of every password of Secured.
const passwordMark = "hush-hush"

// Secured links a source with TLS and SCRAM, as a user who may only read and describe. It follows the
// remedy of each error until the link works, and then changes the password. start starts the source
// with a plaintext listener, and with a SASL_SSL listener at the address.
func Secured(t *testing.T, program string, start func(address string, settings ...string) *brokertest.Node) {
	ca := certtest.NewAuthority(t)
	from := brokertest.FreeAddresses(t, "127.0.0.1")[0]
	source := start(from, append([]string{"sasl.enabled.mechanisms=SCRAM-SHA-512", "offsets.topic.num.partitions=1",
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + ca.Keystore("source.pem", "source", "127.0.0.1")}, WithAuthorizer...)...)
	target := brokertest.NewCluster(t, program, make([]string, 3), WithAuthorizer...)
	var files []string
	for _, node := range target.Nodes {
		dir := t.TempDir()
		node.Set("millrace.link.dir="+dir, "offsets.topic.num.partitions=1", brokertest.NoDemotion)
		files = append(files, filepath.Join(dir, "old.properties"))
	}
	brokertest.StartAll(target.Nodes...)
	there := brokertest.Tool{T: t, Program: program}.With("-b", source.Kafka)
	here := brokertest.Tool{T: t, Program: program}.With("-b", target.At.Clients[0])

	setPassword := func(password string) {
		there.Succeed(passwordMark+password, "user", "add", "link", "--replace", "--password-file", "-")
	}
	writeLogin := func(password, truststore string, files ...string) {
		for _, file := range files {
			testfile.Write(t, file, fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_SSL\nssl.truststore.location=%s\n"+
				"sasl.mechanism=SCRAM-SHA-512\n"+
				"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"link\" password=%q;\n",
				from, truststore, passwordMark+password))
		}
	}
	// The source applies users and ACLs a moment after its response, so each command is repeated.
	expect := func(code int, line string, texts ...string) {
		t.Helper()
		wait.ForNoError(t, line, func() error {
			output, err := here.Try(code, line, texts...)
			checkNoPassword(t, line, output)
			return err
		})
	}
	setPassword("1")
	there.Must(0, "topic create orders -p 1")
	there.Must(0, "topic create private -p 1")
	there.Succeed("first\n", "produce", "orders")
	there.Until(0, "group seek app --topic orders --to latest --create --yes")

	create := "link create old --from " + from
	expect(1, create, "is SASL_SSL with SCRAM-SHA-512", "old.properties")
	writeLogin("1", certtest.NewNamedAuthority(t, "other").File, files...)
	expect(1, create, "is not trusted", "ssl.truststore.location")
	writeLogin("wrong", ca.File, files...)
	expect(1, create, "has refused the login")
	writeLogin("1", ca.File, files...)
	expect(1, "link create old --from "+source.Kafka, "must equal --from")
	expect(1, create, "Describe on the cluster")
	there.Must(0, "acl add --allow link --operation describe --cluster")
	there.Must(0, "acl add --allow link --operation describe --topic orders")
	expect(1, create+" --dry-run", "Read and DescribeConfigs on orders")
	there.Must(0, "acl add --allow link --operation read --operation describe-configs --topic orders")
	expect(1, create, "Describe on all groups")
	there.Must(0, "acl add --allow link --operation describe --group *")
	writeLogin("wrong", ca.File, files[2])
	expect(1, create, "has refused the login", files[2])
	writeLogin("1", ca.File, files[2])
	expect(0, create, "SASL_SSL with SCRAM-SHA-512 as link", "1 hidden topic (private)", "1 SCRAM user (link)")
	expect(0, "link wait old")
	expect(0, "group list", "app")

	setPassword("2")
	source.Restart() // ends the sessions of the old password
	there.Succeed("second\n", "produce", "orders")
	writeLogin("2", ca.File, files...)
	expect(0, "link wait old")
	expect(0, "consume orders --exit", "first\nsecond\n")
	expect(0, "link status old -o json", "following")

	backup := t.TempDir()
	expect(0, "backup "+backup)
	checkNoPasswordIn(t, backup)
	for _, node := range target.Nodes {
		checkNoPassword(t, "the log of a node", node.Log())
	}
}

func checkNoPassword(t *testing.T, place, text string) {
	t.Helper()
	if strings.Contains(text, passwordMark) {
		t.Errorf("%s shows the password", place)
	}
}

func checkNoPasswordIn(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			checkNoPassword(t, path, testfile.Read(t, path))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
