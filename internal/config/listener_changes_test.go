package config

import (
	"fmt"
	"strings"
	"testing"
)

const (
	ofCombinedNode = `controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.2:9093
listeners=PLAINTEXT://127.0.0.1:9092,BROKERS://127.0.0.1:9091,CONTROLLER://127.0.0.1:9093
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT
advertised.listeners=PLAINTEXT://old:9092,BROKERS://old:9091
inter.broker.listener.name=BROKERS
`
	// The start derives the controller listener of this node, and its protocol.
	ofPureBroker = "process.roles=broker\nnode.id=2\ncontroller.quorum.voters=1@127.0.0.1:9093\n" + loopback
)

// withStored loads a file, and stores settings of the form key=value for its broker.
func withStored(t *testing.T, file string, stored ...string) *Config {
	t.Helper()
	c, err := load(t, file)
	if err != nil {
		t.Fatal(err)
	}
	set := map[string]string{}
	for _, one := range stored {
		key, value, _ := strings.Cut(one, "=")
		set[key] = value
	}
	c.SetDynamic(set, nil)
	return c
}

func TestWantedListeners(t *testing.T) {
	const protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,NEW:"
	for _, c := range []struct {
		file   string
		stored []string
		want   string
	}{
		{loopback, nil, "[PLAINTEXT://127.0.0.1:9092] []"},
		{loopback, []string{"listeners=new://localhost:1", protocols + "PLAINTEXT", "advertised.listeners=NEW://a:2"}, "[NEW://localhost:1] [NEW://a:2]"},
		{loopback, []string{"listeners=PLAINTEXT://:1", "advertised.listeners=PLAINTEXT://localhost:1"}, "[PLAINTEXT://127.0.0.1:1]"},
		{loopback + "millrace.allow.insecure=true", []string{"listeners=PLAINTEXT://:1"}, "[PLAINTEXT://:1] []"},
		{ofPureBroker, []string{"listeners=SSL://:1"}, "[SSL://:1] []"},
		// The node has moved since the value was stored.
		{ofCombinedNode, []string{"listeners=PLAINTEXT://127.0.0.1:1,BROKERS://127.0.0.2:2,CONTROLLER://127.0.0.2:3"},
			"[PLAINTEXT://127.0.0.1:1 BROKERS://127.0.0.1:9091]"},

		{loopback, []string{"listeners=PLAINTEXT://:1"}, "listeners: PLAINTEXT://:1 can be reached from other machines"},
		{loopback, []string{"listeners="}, "there is no listener for clients"},
		{loopback, []string{"listeners=NEW://localhost:1"}, "has no protocol for NEW"},
		{loopback, []string{"listeners=PLAINTEXT://localhost"}, "no port"},
		{loopback, []string{"listeners=PLAINTEXT://localhost:1,SSL://localhost:1"}, "the port 1 is used twice"},
		{loopback, []string{"listeners=" + strings.Repeat("SSL://:1,", MaxListeners+1)}, "got 33, allowed 32"},
		{loopback, []string{"listeners=A.B://localhost:1", "listener.security.protocol.map=A.B:SSL"}, `"A.B" is not a name`},
		{loopback, []string{"listeners=NEW://:1", protocols + "TLS"}, "expected NAME:PROTOCOL"},
		{loopback, []string{"listeners=NEW://:1", protocols + "SASL_SSL", "sasl.enabled.mechanisms=PLAIN"}, "PLAIN needs the users"},
		{loopback, []string{"advertised.listeners=SSL://a:1"}, "SSL is not one of the listeners"},
		{loopback, []string{"advertised.listeners=PLAINTEXT://0.0.0.0:1"}, "clients cannot connect"},
		{loopback, []string{"advertised.listeners=PLAINTEXT://a:0"}, "port 0"},
		{loopback, []string{"advertised.listeners=PLAINTEXT://a:1,PLAINTEXT://b:1"}, "used twice"},
		{loopback, []string{"advertised.listeners=PLAINTEXT://a\x1bb:1"}, `"a\x1bb" is not a host`},
		{loopback + "inter.broker.listener.name=PLAINTEXT", []string{"listeners=SSL://:1"}, "PLAINTEXT is not a listener for clients"},
		{ofPureBroker, []string{"listeners=PLAINTEXT://127.0.0.1:0"}, "port 0 is not allowed in a cluster"},
	} {
		cfg := withStored(t, c.file, c.stored...)
		set, err := WantedListeners(cfg)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(set.Listeners, set.Advertised)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q:\n got %s\nwant %s", c.stored, got, c.want)
		}
	}
}

func TestStoredListenersAreShownOnlyWhenTheyAreInForce(t *testing.T) {
	c := withStored(t, loopback, "listeners=SSL://:1")
	wanted, err := WantedListeners(c)
	if err != nil || c.String("listeners") != "PLAINTEXT://127.0.0.1:9092" {
		t.Fatalf("%v; shown is %s", err, c.String("listeners"))
	}
	UseListeners(c, wanted)
	if c.String("listeners") != "SSL://:1" || c.Listeners()[0].Name != "SSL" {
		t.Errorf("shown is %s, in force %v", c.String("listeners"), c.Listeners())
	}
	RequireSecureListeners(c)
	if _, err := WantedListeners(c); err == nil || !strings.Contains(err.Error(), "allows only SASL_SSL") {
		t.Errorf("with --secure: %v", err)
	}
}

// The controller checks the settings of each broker with its own configuration.
func TestOwnListenersDoNotRefuseTheSettingsOfOtherBrokers(t *testing.T) {
	c := withStored(t, loopback, "listeners=SASL_SSL://:1", "listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512")
	wanted, err := WantedListeners(c)
	if err != nil {
		t.Fatal(err)
	}
	UseListeners(c, wanted)
	if err := c.CheckDynamic(map[string]string{"log.retention.ms": "5"}, true); err != nil {
		t.Error(err)
	}
}

func TestPinnedListeners(t *testing.T) {
	const brokers, controller = ",BROKERS://127.0.0.1:9091", ",CONTROLLER://127.0.0.1:9093"
	for _, c := range [][3]string{
		{ofCombinedNode, "listeners=SSL://:1" + brokers + strings.ToLower(controller), ""},
		{ofCombinedNode, "listeners=SSL://:1" + brokers, "must keep CONTROLLER://127.0.0.1:9093"},
		{ofCombinedNode, "listeners=SSL://:1" + brokers + controller + "1", "must keep CONTROLLER"},
		{ofCombinedNode, "listeners=SSL://:1" + controller, "must keep BROKERS://127.0.0.1:9091"},
		{ofCombinedNode, "advertised.listeners=PLAINTEXT://new:1,BROKERS://old:9091", ""},
		{ofCombinedNode, "advertised.listeners=BROKERS://new:9091", "must keep BROKERS://old:9091"},
		{ofCombinedNode, "advertised.listeners=BROKERS://old:9091,CONTROLLER://new:1", "must have no entry for CONTROLLER"},
		{ofCombinedNode, "listener.security.protocol.map=BROKERS:PLAINTEXT,CONTROLLER:SSL", "must keep CONTROLLER:PLAINTEXT"},
		{ofCombinedNode, "listener.security.protocol.map=BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT,BROKERS:SSL", "must keep BROKERS:PLAINTEXT"},
		{ofPureBroker, "listener.security.protocol.map=SSL:SSL,CONTROLLER:PLAINTEXT", ""},
		{ofPureBroker, "listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL", "must have no entry for CONTROLLER"},
		{loopback + "inter.broker.listener.name=PLAINTEXT", "listeners=PLAINTEXT://127.0.0.1:1", ""},
	} {
		name, _, _ := strings.Cut(c[1], "=")
		if err := CheckPinnedListeners(withStored(t, c[0], c[1]), name); (err == nil) != (c[2] == "") || !strings.Contains(fmt.Sprint(err), c[2]) {
			t.Errorf("%s: %v, want %q", c[1], err, c[2])
		}
	}
}

func TestFallbackListeners(t *testing.T) {
	const file = "listeners=A://127.0.0.1:1,B://127.0.0.1:2\nlistener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT\nadvertised.listeners=A://a:1\n"
	for want, stored := range map[string][]string{
		"A://127.0.0.1:1,C://127.0.0.1:3 A://a:1": {"listeners=A://127.0.0.1:666,C://127.0.0.1:3", "advertised.listeners=A://a:666"},
		"B://127.0.0.1:2 ":                        {"listeners=B://127.0.0.1:2,C://127.0.0.1:666", "advertised.listeners=C://c:3"},
		// The entry of the file has less protection.
		"C://127.0.0.1:3 ": {"listeners=A://:666,C://127.0.0.1:3", "listener.security.protocol.map=A:SSL,C:SSL", "advertised.listeners="},
		// The values are not valid.
		"A://127.0.0.1:1 A://a:1": {"listeners=A://:1,B://:2", "listener.security.protocol.map=A:PLAINTEXT,B:SSL"},
	} {
		c := withStored(t, file, stored...)
		UseListeners(c, FallbackListeners(c, func(l Listener) bool { return l.Port != 666 }))
		if got := c.String("listeners") + " " + c.String("advertised.listeners"); got != want || len(c.Listeners()) != len(c.List("listeners")) {
			t.Errorf("%q: %s with %v, want %s", stored, got, c.Listeners(), want)
		}
	}
}
