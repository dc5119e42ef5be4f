package config

import (
	"strings"
	"testing"
)

func TestListenersOfAController(t *testing.T) {
	for settings, want := range map[string]string{
		"controller.quorum.voters=1@localhost:9193":                                          "CONTROLLER://localhost:9193",
		"controller.quorum.bootstrap.servers=localhost:9193":                                 "CONTROLLER://localhost:9193",
		"controller.quorum.bootstrap.servers=a:1,b:1 listeners=CONTROLLER://127.0.0.1:7":     "CONTROLLER://127.0.0.1:7",
		"controller.quorum.voters=1@localhost:9193 inter.broker.listener.name=SSL":           "CONTROLLER://localhost:9193",
		"controller.quorum.voters=1@localhost:9193 remote.log.storage.system.enable=true":    "CONTROLLER://localhost:9193",
		"controller.quorum.voters=1@a:9 listeners=CONTROLLER://[::1]:9,PLAINTEXT://[::1]:10": "PLAINTEXT://[::1]:10 is a listener for clients",
		"num.partitions=1": "a node without the broker role is part of a cluster",
	} {
		c, err := Load("", append(strings.Fields(settings), "node.id=1", "process.roles=controller"))
		switch {
		case err != nil && !strings.Contains(err.Error(), want):
			t.Errorf("%s: %v; want %s", settings, err, want)
		case err == nil && (c.ControllerListener().String() != want || len(c.Listeners()) > 0 || c.Voters() == nil):
			t.Errorf("%s: %s and %v; want %s", settings, c.ControllerListener(), c.Listeners(), want)
		}
	}
}

func TestAControllerAdoptsNeitherSecretsNorUncleanElections(t *testing.T) {
	broker, err := Load("", []string{"unclean.leader.election.enable=true", "ssl.key.password=secret", "log.retention.hours=2", "millrace.bucket=file:///b"})
	if err != nil {
		t.Fatal(err)
	}
	values := BrokerDefaults(broker)
	if len(values) != 4 {
		t.Errorf("want the two settings of safety, the retention and the switch for tiering: %v", values)
	}
	c, err := Load("", []string{"process.roles=controller", "controller.quorum.bootstrap.servers=localhost:9193"})
	if err != nil {
		t.Fatal(err)
	}
	values["num.partitions"], values["unclean.leader.election.enable"] = "many", "true" // of another release
	AdoptDefaults(c, []map[string]string{values})
	topic, err := c.TopicConfig(map[string]string{"remote.storage.enable": "true"})
	if err != nil || topic.RetentionMs != 2*3600_000 || topic.UncleanElection || c.Int("num.partitions") != 1 {
		t.Errorf("%+v, %v", topic, err)
	}
}
