package main

import (
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/base/textfile/textfiletest"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// withEnv returns the commands of the binary with only these variables.
func withEnv(t *testing.T, env []string) brokertest.Tool {
	return brokertest.Tool{T: t, Program: binary, Env: append([]string{}, env...)}
}

// launchContainer starts a server --container without waiting for it. Its Env is that of its health
// check, too.
func launchContainer(t *testing.T, env []string, flags ...string) *brokertest.Node {
	t.Helper()
	data := "KAFKA_LOG_DIRS=" + filepath.Join(t.TempDir(), "data")
	p := brokertest.NewNode(t, binary, flags...)
	p.Env = append([]string{"MILLRACE_CONTAINER=true", data, "KAFKA_MILLRACE_ADMIN_LISTENER=127.0.0.1:0"}, env...)
	p.Start()
	return p
}

// awaitContainer waits for the server, and gives the health check the port of the admin listener.
func awaitContainer(p *brokertest.Node) {
	p.T.Helper()
	p.AwaitReady()
	if p.Admin != "" {
		p.Env = append(p.Env, "KAFKA_MILLRACE_ADMIN_LISTENER="+p.Admin)
	}
}

// awaitRun repeats a command until it succeeds, and returns its output.
func awaitRun(t *testing.T, env []string, args ...string) (stdout string) {
	t.Helper()
	wait.ForNoError(t, strings.Join(args, " "), func() error {
		out, said, code := withEnv(t, env).Run("", args...)
		stdout = out
		if code != 0 {
			return errors.New(said)
		}
		return nil
	})
	return stdout
}

func TestThreeNodesWithBitnamisVariablesAreAClusterWithLogins(t *testing.T) {
	t.Parallel()
	at, err := brokerproc.NewCluster(3)
	if err != nil {
		t.Fatal(err)
	}
	var nodes []*brokertest.Node
	for i := range 3 {
		nodes = append(nodes, launchContainer(t, []string{
			fmt.Sprint("KAFKA_CFG_NODE_ID=", i),
			fmt.Sprintf("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@%s,1@%s,2@%s", at.Controllers[0], at.Controllers[1], at.Controllers[2]),
			fmt.Sprintf("KAFKA_CFG_LISTENERS=APPS://%s,CONTROLLER://%s", at.Clients[i], at.Controllers[i]),
			"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=APPS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "KAFKA_CFG_INTER_BROKER_LISTENER_NAME=APPS",
			"KAFKA_INTER_BROKER_USER=node", "KAFKA_INTER_BROKER_PASSWORD=n-word", "KAFKA_CLIENT_USERS=alice,bob", "KAFKA_CLIENT_PASSWORDS=a-word,b-word",
		}))
	}
	for _, p := range nodes {
		awaitContainer(p)
	}
	if _, said, code := withEnv(t, nil).Run("", "topic", "list", "-b", at.Clients[0]); code != cli.ExitDenied {
		t.Errorf("without a login: exit code %d, %s", code, said)
	}
	bob := []string{"MILLRACE_BROKERS=" + at.Clients[0], "MILLRACE_SASL_USER=bob", "MILLRACE_SASL_PASSWORD=b-word"}
	awaitRun(t, bob, "topic", "create", "orders", "-r", "3", "--sasl-mechanism", "PLAIN")
	withEnv(t, bob).Succeed("hello", "produce", "orders", "--sasl-mechanism", "PLAIN")
	if got := awaitRun(t, bob, "consume", "orders", "-n", "1", "--sasl-mechanism", "SCRAM-SHA-512"); got != "hello\n" {
		t.Errorf("got %q", got)
	}
	if got, _ := withEnv(t, nodes[0].Env).Succeed("", "healthcheck", "--timeout", "30s"); !strings.Contains(got, "3 brokers") {
		t.Errorf("health check: %s", got)
	}
	nodes[1].Kill()
	nodes[2].Kill()
	nodes[0].Await(wait.Limit, func() bool { // a node without a majority must not stay healthy
		_, said, code := withEnv(t, nodes[0].Env).Run("", "healthcheck")
		return code == cli.ExitUnhealthy && strings.Contains(said, "no controller responds")
	})
}

func TestHealthCheckOfProtectedContainers(t *testing.T) {
	t.Parallel()
	ca := certtest.NewAuthority(t)
	key := ca.KeystoreFor("node.pem", pkix.Name{CommonName: "node"}, "localhost")
	stores := []string{"KAFKA_SSL_KEYSTORE_LOCATION=" + key, "KAFKA_SSL_TRUSTSTORE_LOCATION=" + ca.File, "KAFKA_SSL_CLIENT_AUTH=required"}
	for name, test := range map[string]struct {
		protocol          string
		env, flags, check []string
		brokers           int
	}{
		"TLS": {"SSL", stores, nil, nil, 1},
		"TLS with a certificate": {"SSL", append(slices.Clip(stores), "KAFKA_MILLRACE_ADMIN_LISTENER=off"), nil,
			[]string{"--tls-ca", ca.File, "--tls-cert", key, "--tls-key", key}, 1},
		"TLS and no admin listener": {"SSL", append(slices.Clip(stores), "KAFKA_MILLRACE_ADMIN_LISTENER=off"), nil, nil, 0},
		"SASL":                      {"SASL_PLAINTEXT", []string{"KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512"}, nil, nil, 1},
		"secure":                    {"SASL_SSL", nil, []string{"--secure"}, nil, 1},
		"protected by a flag":       {"PLAINTEXT", nil, []string{"-o", "listener.security.protocol.map=PLAINTEXT:SSL", "-o", "ssl.keystore.location=" + key}, nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			address := strings.Replace(brokertest.FreeAddresses(t, "127.0.0.1")[0], "127.0.0.1", "localhost", 1)
			p := launchContainer(t, append(slices.Clip(test.env), "KAFKA_LISTENERS="+test.protocol+"://"+address), test.flags...)
			awaitContainer(p)
			out, _ := withEnv(t, p.Env).Succeed("", append([]string{"healthcheck", "--timeout", "30s", "-o", "json"}, test.check...)...)
			var health struct {
				Healthy   bool   `json:"healthy"`
				ClusterID string `json:"cluster_id"`
				Brokers   int    `json:"brokers"`
			}
			if err := json.Unmarshal([]byte(out), &health); err != nil || !health.Healthy || health.Brokers != test.brokers || (health.ClusterID != "") != (test.brokers > 0) {
				t.Errorf("got %s, %v", out, err)
			}
			if _, err := os.Stat(filepath.Join(strings.TrimPrefix(p.Env[1], "KAFKA_LOG_DIRS="), "millrace-secure-node.pem")); (err == nil) != (name == "secure") {
				t.Errorf("the file that marks a secure server: %v", err)
			}
			p.Kill()
			if out, _, code := withEnv(t, p.Env).Run("", append([]string{"healthcheck"}, test.check...)...); code != cli.ExitUnhealthy {
				t.Errorf("a stopped broker: exit code %d, %s", code, out)
			}
		})
	}
}

// The rule removes an optional blank. Without the escape it would remove an s.
func TestAMappingRuleInAVariableHasEscapes(t *testing.T) {
	t.Parallel()
	ca := certtest.NewAuthority(t)
	p := launchContainer(t, []string{"KAFKA_LISTENERS=SSL://127.0.0.1:0", "KAFKA_SSL_TRUSTSTORE_LOCATION=" + ca.File, "KAFKA_SSL_CLIENT_AUTH=required",
		"KAFKA_SSL_KEYSTORE_LOCATION=" + ca.KeystoreFor("node.pem", pkix.Name{}, "127.0.0.1"),
		"KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "KAFKA_SUPER_USERS=User:admin",
		`KAFKA_SSL_PRINCIPAL_MAPPING_RULES=RULE:CN=[\\s]?([a-z]*)/$1/`})
	awaitContainer(p)
	for user, denied := range map[string]bool{"admin": false, "sadmin": true} {
		key := ca.KeystoreFor(user+".pem", pkix.Name{CommonName: user})
		if _, said, code := withEnv(t, nil).Run("", "topic", "create", user, "-b", p.Kafka, "--tls-ca", ca.File, "--tls-cert", key,
			"--tls-key", key); (code != 0) != denied || strings.Contains(said, "AUTHORIZATION_FAILED") != denied {
			t.Errorf("%s: exit code %d: %s", user, code, said)
		}
	}
}

func TestClientsAreToldANameThatTheCertificateHas(t *testing.T) {
	t.Parallel()
	ca := certtest.NewAuthority(t)
	key := ca.KeystoreFor("node.pem", pkix.Name{}, "localhost")
	for _, listener := range []string{"PLAINTEXT://localhost:0", "SSL://localhost:0", "SSL://127.0.0.1:0"} {
		p := startServer(t, t.TempDir(), "listeners="+listener, "ssl.keystore.location="+key)
		address := strings.Replace(p.Kafka, "127.0.0.1", "localhost", 1)
		env := []string{"MILLRACE_BROKERS=" + address}
		if strings.HasPrefix(listener, "SSL") {
			env = append(env, "MILLRACE_TLS_CA="+ca.File)
		}
		withEnv(t, env).Succeed("hello", "produce", "t")
		if out, _ := withEnv(t, env).Succeed("", "cluster", "info"); !strings.Contains(out, address) {
			t.Errorf("%s: the broker is not at %s:\n%s", listener, address, out)
		}
		p.Kill()
	}
}

func TestLoginsFromFilesInAllForms(t *testing.T) {
	t.Parallel()
	const password = "wört"
	users := textfiletest.Files(t, "jürgen:"+password+"\nblank:word \n")["UTF-16LE"]
	p := startServer(t, t.TempDir(), "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256", "millrace.first.users.file="+users)
	env := []string{"MILLRACE_BROKERS=" + p.Kafka, "MILLRACE_SASL_USER=jürgen", "MILLRACE_SASL_PASSWORD=" + password}
	awaitRun(t, env, "topic", "list")
	if log := p.Log(); !strings.Contains(log, "begins or ends with a blank") || !strings.Contains(log, "user=blank") {
		t.Errorf("no warning about the password with a blank:\n%s", log)
	}
	for _, file := range textfiletest.Files(t, password+"\n") {
		withEnv(t, env[:2]).Succeed("", "topic", "list", "--sasl-password-file", file)
	}
	withEnv(t, env).Succeed(textfiletest.Forms("word\n")["UTF-8 with a mark"], "user", "add", "bob", "--password-file", "-")
	awaitRun(t, []string{env[0], "MILLRACE_SASL_PASSWORD=word"}, "topic", "list", "--sasl-user", "bob")
	if _, said := withEnv(t, env).Succeed(" word\n", "user", "add", "carol", "--password-file", "-"); !strings.Contains(said,
		"warning: the password begins or ends with a blank") {
		t.Errorf("no warning: %q", said)
	}

	if _, said, code := withEnv(t, env).Run("a\nb\n", "topic", "list", "--sasl-password-file", "/dev/stdin"); code != cli.ExitDenied ||
		!strings.Contains(said, "has several lines") {
		t.Errorf("two lines: exit code %d, %s", code, said)
	}

	secrets := textfiletest.Files(t, "word="+password+"\n")["UTF-16BE"]
	const module = "org.apache.kafka.common.security.scram.ScramLoginModule required "
	connection := "bootstrap.servers=SASL_PLAINTEXT://" + p.Kafka + "\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
	login := "sasl.jaas.config=" + module + "\\\n  username=\"jürgen\" password=\"${file:" + secrets + ":word}\";\n"
	settings := connection + login + "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\nregistry.password=${file:/missing:word}\n"
	for _, file := range textfiletest.Files(t, settings) {
		withEnv(t, nil).Succeed("", "topic", "list", "--command-config", file)
	}
	withEnv(t, nil).Succeed(settings, "topic", "list", "--command-config", "/dev/stdin") // a pipe is read once
	if _, said, code := withEnv(t, nil).Run(settings, "topic", "list", "--command-config", "/dev/stdin", "-b", "127.0.0.1:1"); code == 0 {
		t.Errorf("-b is weaker than the file: %s", said)
	}
	if _, said, code := withEnv(t, nil).Run(connection+login, "topic", "list", "--command-config", "/dev/stdin"); code != cli.ExitDenied ||
		!strings.Contains(said, "name its provider in config.providers") {
		t.Errorf("without a provider: exit code %d, %s", code, said)
	}
	jaas := textfiletest.Files(t, "KafkaClient {\n"+module+"username=\"jürgen\" password=\""+password+"\";\n};\n")["Latin-1"]
	withEnv(t, []string{"KAFKA_OPTS=-Djava.security.auth.login.config=" + jaas}).Succeed(connection, "topic", "list", "--command-config", "/dev/stdin")
}

func TestClientFilesOfASecureServerFitAUsersFileOfTheUser(t *testing.T) {
	t.Parallel()
	const password = `a\b"c $d'ü`
	dir := t.TempDir()
	users := textfiletest.Forms("# first: the administrator\nadmin:" + password + "\nbob:word\n")["UTF-16LE"]
	testfile.Write(t, filepath.Join(dir, "millrace-secure-users"), users)
	p := launchContainer(t, []string{"KAFKA_LISTENERS=SASL_SSL://127.0.0.1:0"}, "--secure", "--data-dir", dir)
	awaitContainer(p)
	awaitRun(t, nil, "user", "list", "--command-config", filepath.Join(dir, "client.properties"))
	got, err := exec.Command("sh", "-c", `. "$0"; printf %s "$KAFKA_SASL_PASSWORD"`, filepath.Join(dir, "client.env")).Output()
	if string(got) != password || err != nil {
		t.Errorf("the shell has the password %q, %v", got, err)
	}
}

// Releases that ignored Bitnami's variables have written their data as node 1.
func TestDataOfNodeOneOpensWithBitnamisNodeID(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := startServer(t, dir)
	withEnv(t, nil).Succeed("hello", "produce", "t", "-b", old.Kafka)
	old.Kill()
	p := launchContainer(t, []string{"KAFKA_CFG_NODE_ID=0", "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@localhost:9093", "KAFKA_CFG_LISTENERS=PLAINTEXT://127.0.0.1:0"}, "--data-dir", filepath.Join(dir, "data"))
	awaitContainer(p)
	if got, _ := withEnv(t, nil).Succeed("", "consume", "t", "-n", "1", "-b", p.Kafka); got != "hello\n" {
		t.Errorf("got %q", got)
	}
}
