package configcmd

import (
	"testing"

	"github.com/millrace/millrace/internal/client"
)

func TestAlterationsAreForeseen(t *testing.T) {
	text := func(s string) *string { return &s }
	settings := []client.Setting{{Name: "cleanup.policy", Value: text("delete,compact"), Default: text("delete")}}
	for change, want := range map[string]string{
		"cleanup.policy=compact": "compact", "cleanup.policy+=compact": "delete,compact", "cleanup.policy-=delete": "compact", "cleanup.policy+=x,delete": "delete,compact,x", "cleanup.policy-=compact,delete": "",
	} {
		a, err := parseAlteration(change)
		if err != nil {
			t.Fatal(err)
		}
		if got := a.valueAfter(settings, settings[0].Value); *got != want {
			t.Errorf("%s: %q, want %q", change, *got, want)
		}
	}
	deleted, err := parseAlterations(nil, []string{"cleanup.policy"})
	if err != nil {
		t.Fatal(err)
	}
	if got := deleted[0].valueAfter(settings, settings[0].Value); *got != "delete" {
		t.Errorf("deleted: %q", *got)
	}
	if got := client.InUnitOf("retention.ms", "log.retention.hours", "168"); *got != "604800000" {
		t.Errorf("hours: %s", *got)
	}
}

func TestEntriesOfListenersAreFoundInAnySpelling(t *testing.T) {
	settings := []client.Setting{{Name: "listeners", Value: new("A://h:1, b://h:2")}}
	for change, want := range map[string]string{
		"listeners-=B://h:2": "A://h:1", "listeners+=B://h:2": "A://h:1,b://h:2", "listeners+= C://h:3 ": "A://h:1,b://h:2,C://h:3",
		"listeners-=B://h:9": "", "listeners-=B": "", // these are refused
	} {
		a, err := parseAlteration(change)
		if err != nil {
			t.Fatal(err)
		}
		got, err := withWholeLists(client.Resource{}, []alteration{a}, settings)
		if (err != nil) != (want == "") || (err == nil && got[0].value != want) {
			t.Errorf("%s: %v, %v; want %q", change, got, err, want)
		}
	}
}
