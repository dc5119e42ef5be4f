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
		login      = `org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret"`
		authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
	)
	for _, test := range []struct{ lines, refused, warned string }{
		{mechanism + own + login + ` user_node="secret" user_other="x";`, "", ""},
		{mechanism + own + login + `;`, "", ""}, // as on a broker without a controller listener
		{mechanism + own + login + ` user_node="typo";`, "", "has no user_node with the password of this node"},
		{mechanism + own + login + ` user_other="x";`, "", "has no user_node with the password of this node"},
		{mechanism + own + login + ";\nlistener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512,plain", "", ""},
		{mechanism + own + login + ";\n" + authorizer + "super.users=User:admin;User:node", "", ""},
		{mechanism + own + login + ";\n" + authorizer + "super.users=User:admin", "super.users: listener CONTROLLER: this node logs in at the others as User:node", ""},
		{mechanism + own + login + ";\nlistener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512", "which is not in this list", ""},
		{own + login + ";", "sasl.mechanism.controller.protocol: listener CONTROLLER: GSSAPI (Kerberos), Kafka's default, is not supported", ""},
		{"sasl.mechanism.controller.protocol=SCRAM-SHA-512", "its users are in the metadata log", ""},
		{"sasl.mechanism.controller.protocol=OAUTHBEARER", "not supported between nodes (allowed PLAIN)", ""},
		{mechanism, "it needs the username and the password", ""},
		{mechanism + "sasl.jaas.config=" + login + ";", own[:len(own)-1] + ": listener CONTROLLER: it needs the username", ""},
		{mechanism + own + `org.apache.kafka.common.security.plain.PlainLoginModule required user_node="secret";`, "it needs the username and the password", ""},
		{mechanism + own + `org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="secret";`, "does not belong to PLAIN", ""},
	} {
		c, err := load(t, cluster+test.lines)
		if test.refused != "" {
			if err == nil || !strings.Contains(err.Error(), test.refused) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v; want %s", test.lines, err, test.refused)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", test.lines, err)
			continue
		}
		set, err := ScopeOf(c, "CONTROLLER").SASL()
		if err != nil || set.User != "node" || set.Password != "secret" || len(set.Users) == 0 || len(set.Mechanisms) != 1 || set.Mechanisms[0] != sasl.Plain {
			t.Errorf("%s: %+v, %v", test.lines, set, err)
		}
		if said := strings.Join(c.Warnings(), "\n"); !strings.Contains(said, test.warned) || test.warned == "" && strings.Contains(said, "CONTROLLER") {
			t.Errorf("%s: warnings %s; want %s", test.lines, said, test.warned)
		}
	}
}
