package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The modules of PLAIN and SCRAM only hand user and password to the Java client, so files in use
// have either one with either mechanism.
func TestClientsLogInWithEitherModuleForPasswords(t *testing.T) {
	t.Parallel()
	const (
		plain = "plain.PlainLoginModule"
		scram = "scram.ScramLoginModule"
		oauth = "oauthbearer.OAuthBearerLoginModule"
	)
	server := startServer(t, t.TempDir(), "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
		"millrace.first.users.file="+testfile.Temp(t, "users", "alice:secret\n"),
		"listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security."+plain+` required user_alice="secret";`)
	for _, c := range []struct {
		mechanism, module string
		exit              int
	}{{"PLAIN", scram, cli.ExitOK}, {"SCRAM-SHA-512", plain, cli.ExitOK}, {"PLAIN", oauth, cli.ExitUsage}, {"OAUTHBEARER", plain, cli.ExitUsage}} {
		line := fmt.Sprintf(`org.apache.kafka.common.security.%s required username="alice" password="secret";`, c.module)
		settings := "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=" + c.mechanism + "\n"
		run := func(env []string, settings string) {
			t.Helper()
			_, said, exit := withEnv(t, env).Run("", "topic", "list", "-b", server.Kafka, "--command-config", testfile.Temp(t, "client.properties", settings))
			if exit != c.exit || (exit != cli.ExitOK && !strings.Contains(said, "does not belong to "+c.mechanism)) {
				t.Errorf("%s with %s, %v: exit code %d\n%s", c.mechanism, c.module, env, exit, said)
			}
		}
		run(nil, settings+"sasl.jaas.config="+line)
		if c.mechanism != "OAUTHBEARER" {
			run([]string{"KAFKA_OPTS=-Djava.security.auth.login.config=" + testfile.Temp(t, "jaas.conf", "KafkaClient { "+line+" };")}, settings)
		}
	}
}
