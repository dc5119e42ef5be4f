package config

import "testing"

func TestOnlyNewHarmIsRefused(t *testing.T) {
	c, err := Text("group.share.assignment.interval.ms=86400000")
	if err != nil {
		t.Fatal(err)
	}
	const perIP = "max.connections.per.ip"
	for _, test := range []struct {
		before, after settings
		refused       bool
	}{
		{nil, settings{"log.retention.ms": "1"}, false},
		{nil, settings{"max.connections": "1"}, false},
		{nil, settings{"max.connections": " +0"}, true},
		{nil, settings{"listener.name.a.max.connection.creation.rate": "0"}, true},
		{nil, settings{perIP: "0", perAddress: " "}, true},
		{nil, settings{perIP: "0", perAddress: "::1:1"}, false},
		{nil, settings{"group.streams.assignment.interval.ms": "15000"}, false},
		{nil, settings{"group.share.assignment.interval.ms": "15001"}, true},
		{settings{perIP: "0", perAddress: "::1:1"}, settings{perIP: "0"}, true},
		{settings{perIP: "0", "max.connections": "0"}, settings{perIP: "0"}, false},
		{settings{perIP: "0"}, settings{perIP: "0", "max.connections": "0"}, true},
	} {
		if err := CheckHarm(WithDynamic(c, test.before, nil), WithDynamic(c, test.after, nil)); (err != nil) != test.refused {
			t.Errorf("%v -> %v: %v", test.before, test.after, err)
		}
	}
}

func TestALocalRetentionAboveTheRetentionOfTheBrokerBlocksNoTopic(t *testing.T) {
	c, err := Text("millrace.bucket=file:///bucket\nlog.retention.ms=1000\nlog.local.retention.ms=2000")
	if err != nil {
		t.Fatal(err)
	}
	if topic, err := c.TopicConfig(settings{"remote.storage.enable": "true"}); err != nil || topic.LocalRetentionMs != 1000 {
		t.Errorf("the local retention is %d: %v", topic.LocalRetentionMs, err)
	}
	if _, err := c.TopicConfig(settings{"remote.storage.enable": "true", "retention.ms": "1500"}); err == nil {
		t.Error("a topic's own retention below the local retention is accepted")
	}
}

func TestRescueSuspendsOnlyTheSettingsOfAccess(t *testing.T) {
	c, err := Text(Rescue + "=true")
	if err != nil {
		t.Fatal(err)
	}
	c.SetDynamic(settings{"listener.name.plaintext.ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN", "listeners": "A://:1"},
		settings{"max.connections": "1", "log.retention.ms": "-1"})
	scope := ScopeOf(c, "PLAINTEXT")
	if scope.String("ssl.client.auth") != "none" || scope.String("sasl.enabled.mechanisms") != "GSSAPI" || HasStoredListeners(c) || c.Int("max.connections") == 1 {
		t.Error("a stored setting of access is in force")
	}
	if topic, _ := c.TopicConfig(nil); topic.RetentionMs != -1 {
		t.Errorf("the retention is %d", topic.RetentionMs)
	}
}
