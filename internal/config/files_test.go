package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// kraft is the smallest configuration with which Kafka 4 starts.
const kraft = `process.roles=broker,controller
node.id=1
controller.quorum.voters=1@localhost:9093
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
log.dirs=/tmp/kraft
`

// A setting that asks for a missing protection is refused or causes a warning.
func TestWhatAsksForProtectionIsRefusedOrNamed(t *testing.T) {
	for _, test := range []struct{ lines, refused, warned string }{
		{"security.inter.broker.protocol=SSL", "SSL is not a listener for clients", ""},
		{"security.inter.broker.protocol=SASL_PLAINTEXT", "SASL_PLAINTEXT is not a listener for clients", ""},
		{"inter.broker.listener.name=INTERNAL", "INTERNAL is not a listener for clients", ""},
		{"inter.broker.listener.name=SSL", "SSL is not a listener for clients", ""},
		{"inter.broker.listener.name=CONTROLLER", "CONTROLLER is not a listener for clients", ""},
		{"listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT\nssl.client.auth=required", "for a SASL_SSL listener write listener.name.NAME.ssl.client.auth", ""},
		{"authorizer.class.name=io.strimzi.kafka.oauth.server.authorizer.KeycloakAuthorizer", "Java classes cannot be loaded", ""},
		{"authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "", "using org.apache.kafka.metadata.authorizer.StandardAuthorizer"},
		{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=admin", "not a principal", ""},
		{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=yes", "not a boolean", ""},
		// Kafka starts with these settings, and they protect nothing there either.
		{"super.users=User:admin\nallow.everyone.if.no.acl.found=false", "", "super.users, allow.everyone.if.no.acl.found (it protects nothing without authorizer.class.name"},
		{"ssl.client.auth=required", "", "ssl.client.auth (it protects nothing: no listener uses TLS with it)"},
		{"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\nlistener.name.other.ssl.client.auth=required", "", "listener.name.other.ssl.client.auth (it protects nothing: no listener uses TLS with it)"},
		{"listener.name.plaintext.ssl.client.auth=required", "", "listener.name.plaintext.ssl.client.auth (it protects nothing"},
		{"sasl.enabled.mechanisms=SCRAM-SHA-512\nconnections.max.reauth.ms=1000", "", "connections.max.reauth.ms, sasl.enabled.mechanisms (it protects nothing: no listener authenticates"},
		{"delegation.token.secret.key=secret", "", "clients cannot log in with delegation tokens, because no listener has SCRAM"},
		{"delegation.token.expiry.time.ms=5", "", "delegation.token.expiry.time.ms (there are no delegation tokens without delegation.token.secret.key)"},
		{"quota.producer.default=1000", "", "quota.producer.default (Kafka ignores it"},
	} {
		c, err := load(t, kraft+test.lines)
		switch {
		case test.refused != "":
			if err == nil || !strings.Contains(err.Error(), test.refused) {
				t.Errorf("%s: %v; want %s", test.lines, err, test.refused)
			}
		case err != nil:
			t.Errorf("%s: %v", test.lines, err)
		case !strings.Contains(strings.Join(c.Warnings(), "\n"), test.warned) || len(c.Ineffective()) > 0:
			t.Errorf("%s: warnings %q, named as of no effect: %q; want %s", test.lines, c.Warnings(), c.Ineffective(), test.warned)
		}
	}
}

// Files contain settings of older Kafka versions, plug-ins and other programs. A warning names them
// with the reason. A setting that would change the result is an error.
func TestNamesThatAreNoSettings(t *testing.T) {
	for _, test := range []struct{ lines, refused, warned string }{
		{"zookeeper.connect=localhost:2181\nzookeeper.connection.timeout.ms=6000", "", "zookeeper.connect, zookeeper.connection.timeout.ms (Millrace does not use ZooKeeper"},
		{"zookeeper.metadata.migration.enable=true\nbroker.id.generation.enable=false", "", "Millrace does not use ZooKeeper"},
		{"inter.broker.protocol.version=3.6\nlog.message.format.version=3.0", "", "Millrace has no older protocol"},
		{"server.max.startup.time.ms=1000\nunstable.api.versions.enable=true", "", "internal to Kafka"},
		{"confluent.balancer.enable=true\nconfig.storage.replication.factor=1\ncruise.control.metrics.topic=x", "", "a plug-in or another program"},
		{"max.request.size=1000\ngroup.id=x\nbootstrap.servers=localhost:9092", "", "max.request.size, group.id, bootstrap.servers (it is for clients)"},
		{"port.9092.tcp.port=9092\njmx.port=9999", "", "port.9092.tcp.port, jmx.port (Kafka brokers have no such setting)"},
		{"port=1234\nhost.name=other", "", "host.name, port (listeners has the address)"},
		{"advertised.host.name=localhost\nadvertised.port=9092", "", "advertised.host.name, advertised.port (advertised.listeners has the address)"},
		{"advertised.host.name=kafka.example.com", "set advertised.listeners=PLAINTEXT://host:port", ""},
		{"advertised.isteners=PLAINTEXT://localhost:9092", "did you mean advertised.listeners?", ""},
		{"log.segment.hours=24", "did you mean log.retention.hours or log.roll.hours or log.segment.bytes?", ""},
		{"default.num.partitions=3", "did you mean num.partitions?", ""},
		{"retention.ms=5", "did you mean log.retention.ms?", ""},
		{"config.providers=env\nconfig.providers.env.class=x", "", "config.providers: env: the class x is not supported; mount the secrets as files"},
		{"config.providers=env\nbroker.rack=${env:RACK}", "broker.rack: ${env:RACK}: config.providers.env.class is not set", ""},
	} {
		c, err := load(t, kraft+test.lines)
		switch {
		case test.refused != "":
			if err == nil || !strings.Contains(err.Error(), test.refused) {
				t.Errorf("%s: %v; want %s", test.lines, err, test.refused)
			}
		case err != nil:
			t.Errorf("%s: %v", test.lines, err)
		case !strings.Contains(strings.Join(c.Warnings(), "\n"), test.warned):
			t.Errorf("%s: warnings %q; want %s", test.lines, c.Warnings(), test.warned)
		}
	}
	_, err := load(t, "broker.id=0\nlisteners=PLAINTEXT://localhost:9092\nzookeeper.connect=localhost:2181\n")
	if err == nil || !strings.Contains(err.Error(), "zookeeper.connect: Millrace does not use ZooKeeper; for a single broker set process.roles") {
		t.Errorf("a broker that finds the others by ZooKeeper: %v", err)
	}
}

func TestAnOldLimitOfTimestampsIsKept(t *testing.T) {
	c, err := load(t, kraft+"log.message.timestamp.difference.max.ms=5000\nlog.message.timestamp.after.max.ms=7\n")
	if err != nil {
		t.Fatal(err)
	}
	if topic, err := c.TopicConfig(nil); err != nil || topic.TimestampBeforeMaxMs != 5000 || topic.TimestampAfterMaxMs != 7 {
		t.Errorf("before %d, after %d, %v", topic.TimestampBeforeMaxMs, topic.TimestampAfterMaxMs, err)
	}
}

// The file loads, and a warning names the possible mistake. An empty want means no warning.
func TestValuesAsPeopleWriteThem(t *testing.T) {
	for _, test := range []struct{ line, name, value, warned string }{
		{"log.cleanup.policy=delete,delete", "log.cleanup.policy", "delete,delete", "delete is listed twice; the second one has no effect"},
		{"log.cleanup.policy=delete, compact", "log.cleanup.policy", "delete, compact", ""},
		{"log.cleanup.policy=delete,", "log.cleanup.policy", "delete,", "the list has an empty element"},
		{"log.retention.ms=-2", "log.retention.ms", "-1", "-2 is not supported; using -1"},
		{"log.cleaner.min.cleanable.ratio=0.25f", "log.cleaner.min.cleanable.ratio", "0.25f", ""},
		{"broker.rack=${RACK}", "broker.rack", "${RACK}", `"${RACK}" looks like a placeholder`},
		{`broker.rack="east"`, "broker.rack", `"east"`, "the quotes are part of the value"},
		{"delete.topic.enable=FALSE ", "delete.topic.enable", "FALSE", ""},
		{"replica.selector.class=", "replica.selector.class", "", ""},
		{"max.connections.per.ip.overrides=localhost:5, 127.0.0.1: 6", "max.connections.per.ip.overrides", "localhost:5, 127.0.0.1: 6", ""},
		{"process.roles=broker, controller,broker", "process.roles", "broker, controller,broker", "broker is listed twice"},
	} {
		c, err := load(t, strings.ReplaceAll(loopback+"node.id=1\n"+test.line, "\n", "\r\n"))
		if err != nil {
			t.Errorf("%s: %v", test.line, err)
			continue
		}
		if got := c.String(test.name); got != test.value {
			t.Errorf("%s: %q, want %q", test.line, got, test.value)
		}
		if w := strings.Join(c.Warnings(), "\n"); !strings.Contains(w, test.warned) || (test.warned == "" && w != "") {
			t.Errorf("%s: warnings %q; want %q", test.line, w, test.warned)
		}
	}
	c, err := load(t, loopback+"node.id=1\nlog.dirs=/a, /b,/a/\n")
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"/a", "/b"}, c.DataDirs()); diff != "" || len(c.Warnings()) != 1 {
		t.Errorf("%q\n%s", c.Warnings(), diff)
	}
	_, err = load(t, loopback+"num.partitions=3 # three\n")
	if err == nil || !strings.Contains(err.Error(), "put the comment on a line of its own") {
		t.Errorf("a comment behind a value: %v", err)
	}
}
