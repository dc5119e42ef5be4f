package config

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/security/sasl"
)

// The nodes log in at each other with the JAAS line of the controller listener. What cannot work is
// refused at the start, with the setting and the reason.
func TestNodesLogInWithTheirOwnJAASLine(t *testing.T) {
	const (
		cluster = `node.id=1
controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.1:9094
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL
`
		mechanism  = "sasl.mechanism.controller.protocol=PLAIN\n"
		own        = "listener.name.controller.plain.sasl.jaas.config="
		login      = `org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="node-word"`
		authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
	)
	for _, test := range []struct{ lines, refused, warned string }{
		{mechanism + own + login + ` user_node="node-word" user_other="x";`, "", ""},
		{mechanism + own + login + `;`, "", ""}, // as on a broker without a controller listener
		{mechanism + own + login + ` user_node="typo";`, "", "has no user_node with the password of this node"},
		{mechanism + own + login + ` user_other="x";`, "", "has no user_node with the password of this node"},
		{mechanism + own + login + ";\nlistener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512,plain", "", "does not offer SCRAM-SHA-512"},
		{mechanism + own + login + ";\n" + authorizer + "super.users=User:admin;User:node", "", ""},
		{mechanism + own + login + ";\n" + authorizer + "super.users=User:admin", "super.users: listener CONTROLLER: this node logs in at the others as User:node", ""},
		{mechanism + own + login + ";\nlistener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512", "which is not in this list", ""},
		{own + login + ";", "sasl.mechanism.controller.protocol: listener CONTROLLER: GSSAPI (Kerberos), Kafka's default, needs the keytab of this node", ""},
		{"sasl.mechanism.controller.protocol=SCRAM-SHA-512", "scram-sha-512.sasl.jaas.config: listener CONTROLLER: it needs the username and the password", ""},
		{"sasl.mechanism.controller.protocol=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url: listener CONTROLLER: this node needs tokens", ""},
		{"sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://id", "it needs the client id", ""},
		{"sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.login.callback.handler.class=io.strimzi.Login", "the class io.strimzi.Login is not supported", ""},
		{"sasl.mechanism.controller.protocol=DIGEST-MD5", `"DIGEST-MD5" is not supported`, ""},
		{`listener.name.controller.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="k" principal="kafka/a";` + "\n" + authorizer,
			"the nodes admit only the principals in this list, and it is empty", ""},
		{mechanism + own + login + ";\nsasl.oauthbearer.scope=kafka", "", "this node does not log in at others with OAUTHBEARER"},
		{mechanism, "it needs the username and the password", ""},
		{mechanism + "sasl.jaas.config=" + login + ";", own[:len(own)-1] + ": listener CONTROLLER: it needs the username", ""},
		{mechanism + own + `org.apache.kafka.common.security.plain.PlainLoginModule required user_node="node-word";`, "it needs the username and the password", ""},
		{mechanism + own + `org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="node-word";`, "does not belong to PLAIN", ""},
	} {
		c, err := load(t, cluster+test.lines)
		if test.refused != "" {
			if err == nil || !strings.Contains(err.Error(), test.refused) || strings.Contains(err.Error(), "node-word") {
				t.Errorf("%s: %v; want %s", test.lines, err, test.refused)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", test.lines, err)
			continue
		}
		set, err := ScopeOf(c, "CONTROLLER").SASL()
		if err != nil || set.Node.User != "node" || set.Node.Password != "node-word" || len(set.Users) == 0 || len(set.Mechanisms) != 1 || set.Mechanisms[0] != sasl.Plain {
			t.Errorf("%s: %+v, %v", test.lines, set, err)
		}
		if said := strings.Join(c.Warnings(), "\n"); !strings.Contains(said, test.warned) || (test.warned == "" && strings.Contains(said, "CONTROLLER")) {
			t.Errorf("%s: warnings %s; want %s", test.lines, said, test.warned)
		}
	}
}

func TestABrokerKeepsItsLoginAtTheOthers(t *testing.T) {
	const cluster = `node.id=1
controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.1:9094
listeners=INNER://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
listener.security.protocol.map=INNER:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=INNER
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
listener.name.inner.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="node-word";
sasl.enabled.mechanisms=`
	if _, err := load(t, cluster+"SCRAM-SHA-256"); err == nil || !strings.Contains(err.Error(), "SCRAM-SHA-512 is not in sasl.enabled.mechanisms") {
		t.Errorf("a mechanism that the listener lacks: %v", err)
	}
	c, err := load(t, cluster+"SCRAM-SHA-256,SCRAM-SHA-512")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{interBrokerMechanism: "SCRAM-SHA-256", mechanisms: "SCRAM-SHA-256"} {
		if err := c.CheckDynamic(map[string]string{name: text}, true); err == nil {
			t.Errorf("%s=%s is accepted at run time", name, text)
		}
	}
}
