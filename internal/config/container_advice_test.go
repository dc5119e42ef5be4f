package config

import (
	"slices"
	"strings"
	"testing"
)

func TestTheAdvisedAddressOfAContainerIsValid(t *testing.T) {
	variables := []string{"KAFKA_NODE_ID=1", "KAFKA_LISTENERS=CONTROLLER://:9093,CLIENT://:9094", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT"}
	const advice = "KAFKA_ADVERTISED_LISTENERS=CLIENT://localhost:9094"
	c, err := LoadContainer(nil, "", variables, nil)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(c.Warnings(), func(w string) bool { return strings.HasSuffix(w, "publish port 9094 and set "+advice) }) {
		t.Errorf("the warnings do not advise %s: %q", advice, c.Warnings())
	}
	if _, err := LoadContainer(nil, "", append(variables, advice), nil); err != nil {
		t.Error(err)
	}
}
