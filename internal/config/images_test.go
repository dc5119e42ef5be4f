package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/base/textfile/textfiletest"
	"github.com/millrace/millrace/internal/security/sasl"
)

// containerCase is a container with the expected result. Lists have one element in each line.
type containerCase struct {
	name      string
	variables string
	files     map[string]string // files by their path in the container
	mounts    string            // mount points, separated by blanks; ro: marks one that is read-only
	// want has settings as key=value. "users LISTENER" are the users of PLAIN, "first" those of SCRAM,
	// and "node" is the login at the other nodes with the protocol of the controller listener.
	want            string
	warned, refused string
}

func lines(text string) (list []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			list = append(list, line)
		}
	}
	return list
}

func checkContainers(t *testing.T, cases []containerCase) {
	t.Helper()
	for _, test := range cases {
		t.Run(test.name, func(t *testing.T) {
			root := t.TempDir()
			files := map[string]string{"/proc/self/mountinfo": "1 0 0:1 / / rw - overlay overlay rw\n"}
			for at := range strings.FieldsSeq(test.mounts) {
				mode := "rw"
				if rest, ok := strings.CutPrefix(at, "ro:"); ok {
					mode, at = "ro", rest
				}
				files["/proc/self/mountinfo"] += fmt.Sprintf("2 1 8:1 /volume %s %s,relatime - ext4 /dev/sda1 rw\n", at, mode)
			}
			maps.Copy(files, test.files)
			for path, text := range files {
				path = filepath.Join(root, path)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			_, c, err := loadContainer(newEnvironment(root, lines(strings.ReplaceAll(test.variables, "$ROOT", root))), nil, "", nil)
			if test.refused != "" || err != nil {
				if err == nil || test.refused == "" || !strings.Contains(err.Error(), test.refused) || strings.Contains(err.Error(), "-word") {
					t.Fatalf("got the error %v, want %q without a password", err, test.refused)
				}
				return
			}
			for _, want := range lines(test.want) {
				key, _, _ := strings.Cut(want, "=")
				if got := key + "=" + strings.ReplaceAll(describeContainer(t, c, key), root, ""); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
			if all := strings.Join(c.Warnings(), "\n"); !strings.Contains(all, test.warned) || strings.Contains(all, "-word") {
				t.Errorf("want the warning %q, and no password, in\n%s", test.warned, all)
			}
		})
	}
}

func describeContainer(t *testing.T, c *Config, key string) string {
	logins := func(listener string) *SASL {
		set, err := ScopeOf(c, listener).SASL()
		if err != nil {
			t.Fatal(err)
		}
		return set
	}
	var list []string
	switch listener, isUsers := strings.CutPrefix(key, "users "); {
	case isUsers:
		for name, password := range logins(listener).Users {
			list = append(list, name+":"+string(password))
		}
		slices.Sort(list)
	case strings.HasPrefix(key, "kerberos "):
		return describeKerberos(t, c, strings.TrimPrefix(key, "kerberos "))
	case strings.HasPrefix(key, "broker "):
		login, err := ScopeOf(c, strings.TrimPrefix(key, "broker ")).BrokerLogin()
		if err != nil {
			return err.Error()
		}
		list = []string{login.Mechanism, login.User + ":" + string(login.Password)}
	case key == "first":
		for _, u := range FirstUsersOf(c) {
			list = append(list, u.Name+":"+string(u.Password))
		}
	case key == "node":
		list = []string{c.ControllerListener().Protocol}
		if c.ControllerListener().SASL() {
			set := logins(c.ControllerListener().Name)
			list = append(list, set.Node.User+":"+string(set.Node.Password))
		}
	case strings.HasPrefix(key, "listener.name."):
		return c.state.Load().set[key].text
	default:
		return c.String(key)
	}
	return strings.Join(list, " ")
}

func TestBackslashesInVariablesAreEscapes(t *testing.T) {
	for raw, want := range map[string]string{
		`RULE:CN=[\\s]?([a-z]*)/$1/`:          `RULE:CN=[\s]?([a-z]*)/$1/`,
		`a\tb\u00e9\ud83d\udd11\=\`:           "a\tbé\U0001F511=",
		"module required \\\r\n   a=\"b\";\n": `module required a="b";`,
		"line 1\n# line 2\\\\\nline 3":        "line 1\n# line 2\\\nline 3",
	} {
		for _, name := range []string{"KAFKA_BROKER_RACK", "KAFKA_CFG_BROKER_RACK"} {
			c, err := LoadContainer(nil, "", []string{name + "=" + raw}, nil)
			if err != nil {
				t.Fatal(err)
			}
			if got := c.String("broker.rack"); got != want {
				t.Errorf("%s=%q: got %q, want %q", name, raw, got, want)
			}
		}
	}
	checkContainers(t, []containerCase{{name: "a wrong escape", variables: `KAFKA_SSL_KEY_PASSWORD=\u-word`, refused: `KAFKA_SSL_KEY_PASSWORD: \u must be followed`}})
}

const (
	bitnamiLogins = `
		KAFKA_CFG_NODE_ID=0
		KAFKA_CFG_LISTENERS=OUTER://:9092,CONTROLLER://:9093,INNER://:9094
		KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=OUTER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INNER:SASL_PLAINTEXT
		KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INNER
		KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
	`
	bitnamiVoters = "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@a:9093,1@b:9093,2@c:9093\n"
	bitnamiAlice  = "KAFKA_CLIENT_USERS=alice\nKAFKA_CLIENT_PASSWORDS=a-word\n"
	plainModule   = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	jaasFileText  = `// The users of the brokers.
KafkaServer {
	org.apache.kafka.common.security.scram.ScramLoginModule required username="scram" password="s-word";
	` + plainModule + `
		username="node" password="n-word" /* ; } */
		user_node="n-word" user_jürgen="j;}-word";
};
outer.KafkaServer { ` + plainModule + `user_olga="o-word"; };
KafkaClient { ` + plainModule + `username="jürgen" password="j;}-word"; };
`
)

func TestVariablesOfBitnami(t *testing.T) {
	jks := map[string]string{"/bitnami/kafka/config/certs/kafka.keystore.jks": "", "/opt/bitnami/kafka/config/certs/kafka.truststore.jks": ""}
	checkContainers(t, []containerCase{
		{name: "users", variables: bitnamiLogins + "KAFKA_CLIENT_USERS=alice,bob@x\nKAFKA_CLIENT_PASSWORDS=a-word;b\"\\-word",
			want: "node.id=0\nusers OUTER=alice:a-word bob@x:b\"\\-word\nusers INNER=alice:a-word bob@x:b\"\\-word\nfirst=alice:a-word bob@x:b\"\\-word"},
		{name: "the user between brokers needs a password of its own", variables: bitnamiLogins + bitnamiAlice + "KAFKA_INTER_BROKER_PASSWORD=i-word",
			want: "users OUTER=alice:a-word\nusers INNER=alice:a-word user:i-word\nfirst=alice:a-word"},
		{name: "an empty number", variables: "KAFKA_CFG_NUM_PARTITIONS=", want: "num.partitions=1", warned: "KAFKA_CFG_NUM_PARTITIONS is empty"},
		{name: "only PLAIN", variables: bitnamiLogins + bitnamiAlice + "KAFKA_CFG_SASL_ENABLED_MECHANISMS=PLAIN", want: "first="},
		{name: "the default user", variables: bitnamiLogins, want: "users OUTER=user:bitnami", warned: "everybody can log in as user"},
		{name: "a stray variable brings no default user", variables: "ALLOW_PLAINTEXT_LISTENER=yes\nKAFKA_LISTENERS=SASL_PLAINTEXT://:9092\nKAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256", want: "first="},
		{name: "a password is missing", variables: bitnamiLogins + "KAFKA_CLIENT_USERS=a,b\nKAFKA_CLIENT_PASSWORDS=a-word", refused: "got 2 users and 1 passwords"},
		{name: "a typing error brings no default user", variables: bitnamiLogins + "KAFKA_CLIENT_PASSWORD=a-word", refused: "did you mean KAFKA_CLIENT_PASSWORDS"},
		{name: "passwords in a file", variables: bitnamiLogins + "KAFKA_CLIENT_USERS=alice\nKAFKA_CLIENT_PASSWORDS_FILE=$ROOT/p", files: map[string]string{"/p": "\ufeffa-word\r\n"}, want: "first=alice:a-word"},
		{name: "that file is missing", variables: bitnamiLogins + "KAFKA_CLIENT_USERS=alice\nKAFKA_CLIENT_PASSWORDS_FILE=$ROOT/p", refused: "KAFKA_CLIENT_PASSWORDS_FILE: open"},
		{name: "a cluster", variables: bitnamiLogins + bitnamiVoters + bitnamiAlice + "KAFKA_CONTROLLER_USER=c\nKAFKA_CONTROLLER_PASSWORD=c-word", want: "node=SASL_PLAINTEXT c:c-word\nusers CONTROLLER=c:c-word"},
		{name: "SCRAM between nodes", variables: bitnamiLogins + bitnamiVoters + bitnamiAlice + "KAFKA_CONTROLLER_PASSWORD=c-word\nKAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=SCRAM-SHA-256",
			want: "node=SASL_PLAINTEXT controller_user:c-word\nusers CONTROLLER="},
		{name: "a broker of separate controllers", variables: bitnamiLogins + bitnamiVoters + bitnamiAlice + "KAFKA_CFG_NODE_ID=5\nKAFKA_CFG_PROCESS_ROLES=broker\nKAFKA_INTER_BROKER_PASSWORD=i-word",
			want: "broker INNER=PLAIN user:i-word\nusers INNER=alice:a-word user:i-word\nusers CONTROLLER=controller_user:bitnami", warned: "set KAFKA_CONTROLLER_PASSWORD"},
		{name: "a cluster with the default password", variables: bitnamiLogins + bitnamiVoters + bitnamiAlice, want: "node=SASL_PLAINTEXT controller_user:bitnami", warned: "set KAFKA_CONTROLLER_PASSWORD on all nodes"},
		{name: "a mounted JAAS file", variables: bitnamiLogins, files: map[string]string{"/bitnami/kafka/config/kafka_jaas.conf": jaasFileText}, want: "users OUTER=olga:o-word\nfirst="},
		{name: "mounted settings", files: map[string]string{"/bitnami/kafka/config/server.properties": "num.partitions=4"}, want: "num.partitions=4"},
		{name: "names", variables: "KAFKA_CFG_NUM_PARTITIONS=2\nKAFKA_NUM_PARTITIONS=3\nKAFKA_BROKER_RACK=a\nKAFKA_CFG_BROKER_RACK=b\nKAFKA_MAX_MESSAGE_BYTES=5000\nKAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH=required",
			want: "num.partitions=3\nbroker.rack=b\nmessage.max.bytes=5000\nlistener.name.sasl_ssl.ssl.client.auth=required", warned: "both set num.partitions; KAFKA_NUM_PARTITIONS applies"},
		{name: "JKS", variables: "KAFKA_CFG_LISTENERS=SSL://:9092\nKAFKA_CERTIFICATE_PASSWORD=k-word", files: jks,
			want: "ssl.keystore.location=/bitnami/kafka/config/certs/kafka.keystore.jks\nssl.truststore.location=/opt/bitnami/kafka/config/certs/kafka.truststore.jks\nssl.key.password=k-word\nssl.truststore.password=k-word\nssl.client.auth=required"},
		{name: "the path of the copy", variables: "KAFKA_CFG_LISTENERS=SSL://:9092\nKAFKA_CFG_SSL_KEYSTORE_LOCATION=/opt/bitnami/kafka/config/certs/kafka.keystore.jks\nKAFKA_TLS_CLIENT_AUTH=none", files: jks,
			want: "ssl.keystore.location=/bitnami/kafka/config/certs/kafka.keystore.jks\nssl.client.auth=none"},
		{name: "PEM", variables: bitnamiAlice + "KAFKA_CFG_LISTENERS=SASL_SSL://:9092\nKAFKA_TLS_TYPE=PEM\nKAFKA_TLS_SASL_SSL_CLIENT_AUTH=required",
			files: map[string]string{"/bitnami/kafka/config/certs/kafka.keystore.key": "K", "/bitnami/kafka/config/certs/kafka.keystore.pem": "C"},
			want:  "ssl.keystore.key=K\nssl.keystore.certificate.chain=C\nlistener.name.sasl_ssl.ssl.client.auth=required"},
		{name: "one broker with ZooKeeper", variables: "KAFKA_CFG_ZOOKEEPER_CONNECT=z:2181\nKAFKA_BROKER_ID=1", warned: "this node runs alone"},
		{name: "one of several brokers with ZooKeeper", variables: "KAFKA_CFG_ZOOKEEPER_CONNECT=z:2181\nKAFKA_BROKER_ID=2", refused: "Millrace does not use ZooKeeper"},
		{name: "a command", variables: "KAFKA_NODE_ID_COMMAND=hostname", refused: "set KAFKA_NODE_ID"},
	})
}

func TestUnknownVariablesThatAskForProtection(t *testing.T) {
	var cases []containerCase
	for variables, refused := range map[string]string{
		"KAFKA_AUTHORIZER_CLASS=org.apache.kafka.metadata.authorizer.StandardAuthorizer":                   "did you mean authorizer.class.name? It asks for an authorizer",
		"KAFKA_CFG_LISTENERS_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT":                               "a listener with TLS or SASL",
		"KAFKA_CFG_LISTENERS_SECURITY_PROTOCOL_MAP=OUTER:SSL":                                              "a listener with TLS or SASL",
		"KAFKA_LISTENER=OUTER://:9092\nKAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,OUTER:SSL": "a listener with TLS or SASL",
		"KAFKA_SECURITY_PROTOCOL=SSL":                                                                      "It asks for TLS",
		"KAFKA_ENABLE_TLS=yes":                                                                             "It asks for TLS",
		"KAFKA_JAAS=" + plainModule + `user_a="a-word";`:                                                   "It asks for authentication",
		"KAFKA_LISTENERS=SSL://:9092\nKAFKA_TLS_AUTHENTICATION=required":                                   "certificates of clients",
		"KAFKA_LISTENERS=SSL://:9092\nKAFKA_SSL_ENABLED_PROTOCOL=TLSv1.3":                                  "a value of ssl.enabled.protocols",

		"KAFKA_CFG_LISTENERS_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL": "",
		"KAFKA_LISTENERS=SSL://:9092\nKAFKA_SECURITY_PROTOCOL=SSL":                                   "",
		"KAFKA_ENABLE_TLS=no\nKAFKA_ZOOKEEPER_PROTOCOL=SASL\nKAFKA_LOG_FORMAT=plain":                 "",
		"KAFKA_ENABLE_TLS=yes\nKAFKA_MILLRACE_UNKNOWN_CONFIG=warn":                                   "",
		bitnamiLogins + "KAFKA_SASL_INTER_BROKER_PROTOCOL=PLAIN":                                     "",
	} {
		cases = append(cases, containerCase{name: lines(variables)[0][:16], variables: variables, refused: refused})
	}
	checkContainers(t, append(cases, containerCase{name: "a harmless typing error", variables: "KAFKA_CFG_LISTENERS_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT", warned: "did you mean listener.security.protocol.map?"}))
}

func TestSecretsOfApacheAndConfluent(t *testing.T) {
	const names = `
		KAFKA_SSL_KEYSTORE_FILENAME=keys.jks
		KAFKA_SSL_KEYSTORE_CREDENTIALS=store
		KAFKA_SSL_KEY_CREDENTIALS=key
		KAFKA_SSL_TRUSTSTORE_FILENAME=trust.jks
		KAFKA_SSL_TRUSTSTORE_CREDENTIALS=store
	`
	const ssl = "KAFKA_ADVERTISED_LISTENERS=SSL://a:9092\n"
	files := map[string]string{"/etc/kafka/secrets/keys.jks": "", "/etc/kafka/secrets/trust.jks": "", "/etc/kafka/secrets/store": "\ufeffs-word\r\n", "/etc/kafka/secrets/key": "k-word \n"}
	checkContainers(t, []containerCase{
		{name: "all files", variables: names + ssl + "KAFKA_SSL_KEYSTORE_LOCATION=/other", files: files, warned: "begins or ends with a blank",
			want: "ssl.keystore.location=/etc/kafka/secrets/keys.jks\nssl.truststore.location=/etc/kafka/secrets/trust.jks\nssl.keystore.password=s-word\nssl.key.password=k-word\nssl.truststore.password=s-word"},
		{name: "another name of the listener", variables: names + "KAFKA_ADVERTISED_LISTENERS=A://a:9092\nKAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:SSL\nKAFKA_SSL_KEYSTORE_LOCATION=/other", files: files,
			want: "ssl.keystore.location=/other\nssl.keystore.password=s-word", warned: "KAFKA_SSL_KEYSTORE_FILENAME (another value"},
		{name: "a password in the place of the name", variables: ssl + "KAFKA_SSL_KEY_CREDENTIALS=k-word", refused: "KAFKA_SSL_KEY_CREDENTIALS: /etc/kafka/secrets has no file of this name"},
		{name: "no listener with TLS", variables: names, want: "ssl.keystore.location="},
	})
}

const apacheLogins = `
	KAFKA_LISTENERS=OUTER://:9092,CONTROLLER://:9093,INNER://:9094
	KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUTER:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,INNER:SASL_PLAINTEXT
	KAFKA_INTER_BROKER_LISTENER_NAME=INNER
	KAFKA_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256
	KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=$ROOT/jaas.conf -Dword=p-word
`

func TestJAASFiles(t *testing.T) {
	file := func(text string) map[string]string { return map[string]string{"/jaas.conf": text} }
	cases := []containerCase{
		{name: "a setting comes first", variables: apacheLogins + "KAFKA_LISTENER_NAME_OUTER_PLAIN_SASL_JAAS_CONFIG=" + plainModule + `user_a="a-word ";`, files: file(jaasFileText),
			want: "users INNER=jürgen:j;}-word node:n-word", warned: "the password of a begins or ends with a blank"},
		{name: "a URL", variables: apacheLogins + `KAFKA_OPTS="-Djava.security.auth.login.config==file:$ROOT/jaas.conf"`, files: file(jaasFileText), want: "users OUTER=olga:o-word"},
		{name: "a system property", variables: apacheLogins, files: file("KafkaServer { " + plainModule + `user_a="${word}"; };`), want: "users OUTER=a:p-word"},
		{name: "an unknown system property", variables: apacheLogins, files: file("KafkaServer { " + plainModule + `user_a="${a-word}"; };`), refused: "does not set it with -D"},
		{name: "no file", variables: apacheLogins, refused: "jaas.conf: no such file"},
		{name: "SCRAM needs no file", variables: apacheLogins + "KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512"},
		{name: "no section", variables: apacheLogins, files: file("Client { a required; };"), refused: "no section outer.KafkaServer or KafkaServer"},
		{name: "no semicolon", variables: apacheLogins, files: file("KafkaServer {\n" + plainModule + "user_a=\"a-word\"\n};"), refused: "jaas.conf: line 3: a semicolon is missing"},
		{name: "no end", variables: apacheLogins, files: file("KafkaServer { a required;"), refused: "does not end with };"},
		{name: "another module", variables: apacheLogins, files: file("KafkaServer { com.example.Ldap required; };"), refused: "com.example.Ldap is unknown"},
	}
	for form, text := range textfiletest.Forms(jaasFileText) {
		cases = append(cases, containerCase{name: form, variables: apacheLogins, files: file(text), want: "users OUTER=olga:o-word\nusers INNER=jürgen:j;}-word node:n-word"})
	}
	checkContainers(t, cases)

	t.Setenv("KAFKA_OPTS", "-Djava.security.auth.login.config="+textfiletest.Files(t, jaasFileText)["CRLF"])
	c, err := Load("", []string{"listeners=SASL_PLAINTEXT://localhost:9092", "sasl.enabled.mechanisms=PLAIN"})
	if err != nil {
		t.Fatalf("outside of a container: %v", err)
	}
	if got := describeContainer(t, c, "users SASL_PLAINTEXT"); got != "jürgen:j;}-word node:n-word" {
		t.Errorf("outside of a container: got %s", got)
	}
}

func TestReplicationOfContainersIsProtected(t *testing.T) {
	const cluster = apacheLogins + "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093\n"
	files := map[string]string{"/jaas.conf": jaasFileText}
	hash := sasl.SHA256.Salted("s-word", []byte("millrace controller scram"), sasl.DefaultIterations)
	checkContainers(t, []containerCase{
		{name: "PLAIN", variables: cluster, files: files, want: "node=SASL_PLAINTEXT node:n-word", warned: "CONTROLLER uses SASL_PLAINTEXT with the settings of INNER"},
		{name: "SCRAM", variables: cluster + "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256", files: files, want: fmt.Sprintf("node=SASL_PLAINTEXT scram:%x", []byte(hash))},
		{name: "TLS", variables: cluster + "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUTER:SSL,CONTROLLER:PLAINTEXT,INNER:SSL\nKAFKA_LISTENER_NAME_INNER_SSL_CLIENT_AUTH=required",
			want: "node=SSL\nlistener.name.controller.ssl.client.auth=required"},
		{name: "TLS for a controller with logins", variables: bitnamiLogins + bitnamiVoters + bitnamiAlice + "KAFKA_CONTROLLER_PASSWORD=c-word\nKAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=OUTER:SSL,CONTROLLER:SASL_PLAINTEXT,INNER:SASL_SSL",
			want: "node=SASL_SSL controller_user:c-word"},
		{name: "Bitnami", variables: bitnamiLogins + bitnamiVoters + bitnamiAlice + "KAFKA_INTER_BROKER_PASSWORD=i-word\nKAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=OUTER:PLAINTEXT,CONTROLLER:PLAINTEXT,INNER:SASL_PLAINTEXT",
			want: "node=SASL_PLAINTEXT user:i-word\nusers CONTROLLER=user:i-word"},
		{name: "no login for the node", variables: cluster + "KAFKA_INTER_BROKER_LISTENER_NAME=OUTER", files: files, refused: "the brokers replicate over OUTER, because CONTROLLER has less protection"},
		{name: "nothing to protect", variables: cluster + "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUTER:SSL,CONTROLLER:PLAINTEXT,INNER:PLAINTEXT", want: "node=PLAINTEXT"},
	})
}

func TestDataOfAContainerIsInItsVolume(t *testing.T) {
	own := map[string]string{"/var/lib/millrace/meta.properties": "version=1\nnode.id=1\n"}
	checkContainers(t, []containerCase{
		{name: "Kafka", mounts: "/var/lib/millrace /var/lib/kafka/data", files: map[string]string{"/var/lib/millrace/lost+found/x": ""}, want: "log.dirs=/var/lib/kafka/data"},
		{name: "above Kafka", mounts: "/var/lib/kafka", want: "log.dirs=/var/lib/kafka/data"},
		{name: "Kafka's default", mounts: "/tmp/kraft-combined-logs", want: "log.dirs=/tmp/kraft-combined-logs"},
		{name: "Bitnami", mounts: "/bitnami/kafka", want: "log.dirs=/bitnami/kafka/data"},
		{name: "above Bitnami", mounts: "/bitnami", want: "log.dirs=/bitnami/kafka/data"},
		{name: "other mounts", mounts: "/tmp /bitnami/kafka/config ro:/var/lib/kafka/data", want: "log.dirs=/var/lib/millrace"},
		{name: "the volume with data", mounts: "/var/lib/kafka/data /bitnami", files: map[string]string{"/bitnami/kafka/data/meta.properties": ""}, want: "log.dirs=/bitnami/kafka/data"},
		{name: "existing data wins", mounts: "/bitnami", files: own, want: "log.dirs=/var/lib/millrace", warned: "the volume for /bitnami/kafka/data is not used"},
		{name: "a setting wins", mounts: "/var/lib/kafka/data", variables: "KAFKA_LOG_DIRS=/tmp/x", files: own, want: "log.dirs=/tmp/x", warned: "the data is lost with the container"},
		{name: "log.dir in a volume", mounts: "/data", variables: "KAFKA_LOG_DIR=/data/a", want: "log.dirs=/data/a"},
		{name: "log.dir beside a volume", mounts: "/bitnami", variables: "KAFKA_CFG_LOG_DIR=/tmp/logs", want: "log.dirs=/bitnami/kafka/data", warned: "log.dir has no effect"},
		{name: "data of a release that ignored Bitnami's variables", files: own, variables: "KAFKA_CFG_LOG_DIRS=/bitnami/kafka/data\nKAFKA_CFG_NODE_ID=0\nKAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@a:9093",
			want: "log.dirs=/var/lib/millrace\nnode.id=1\ncontroller.quorum.voters=", warned: "belongs to node 1"},
	})
}

func TestAControllerAddressWithoutAHostIsNotAdvertised(t *testing.T) {
	c, err := LoadContainer(nil, "", lines(bitnamiVoters+"KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093\nKAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := c.AdvertisedController(); got.Name != "" {
		t.Errorf("the other nodes are told %s", got)
	}
}
