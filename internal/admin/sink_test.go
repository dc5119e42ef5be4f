package admin

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// one is a collector with a single series.
type one struct{ group string }

func (o one) Describe(chan<- *prometheus.Desc) {}

func (o one) Collect(to chan<- prometheus.Metric) {
	(&sink{to: to, descs: map[string]*prometheus.Desc{}}).gauge("g", "help", 1, "group", o.group)
}

// A group may have any name: invalid text in a label must not remove all other series.
func TestLabelsOfAnyBytesAreServed(t *testing.T) {
	for group, want := range map[string]string{"a\"b\\c\n": "a\"b\\c\n", "x\xff": `"x\xff"`} {
		registry := prometheus.NewRegistry()
		registry.MustRegister(one{group})
		all, err := registry.Gather()
		if err != nil || len(all) != 1 || all[0].Metric[0].Label[0].GetValue() != want {
			t.Errorf("group %q: %v, %v, want the label %q", group, all, err, want)
		}
	}
}
