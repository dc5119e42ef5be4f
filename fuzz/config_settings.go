package fuzz

import (
	"sync"

	"github.com/millrace/millrace/internal/config"
)

// settings returns the default configuration. Each input restores it.
var settings = sync.OnceValues(func() (*config.Config, error) { return config.Load("", nil) })

// Settings sets a topic setting and a broker setting to any value that a client may send. The value
// must be refused with a message, or take effect and be described.
func Settings(t T, name, text string) {
	defer budget(t, len(name)+len(text), 16<<20)()
	base, err := settings()
	must(t, err)
	set := map[string]string{name: text}
	if _, err := base.TopicConfig(set); err == nil {
		for _, e := range base.DescribeTopic(set) {
			if e.Name != name {
				continue
			}
			if e.Source != config.DynamicTopic || len(e.Synonyms) == 0 || e.Synonyms[0].Value != e.Value {
				t.Fatalf("%q = %q is described as %+v", name, text, e)
			}
			// The described value must be valid, too.
			again := map[string]string{name: e.Value}
			if _, err := base.TopicConfig(again); err != nil {
				t.Fatalf("%q = %q is shown as %q: %v", name, text, e.Value, err)
			}
		}
	} else if err.Error() == "" {
		t.Fatal("refused without a text")
	}
	defer base.SetDynamic(nil, nil)
	for _, oneBroker := range []bool{true, false} {
		if base.CheckDynamic(set, oneBroker) != nil {
			continue
		}
		var entries []config.Entry
		if oneBroker {
			base.SetDynamic(set, nil)
			entries = base.Describe()
		} else {
			base.SetDynamic(nil, set)
			entries = base.DescribeDefault()
		}
		found := false
		for _, e := range entries {
			found = found || e.Name == name
			if e.Sensitive && e.Value != "" {
				t.Fatalf("%q is secret, and shown", e.Name)
			}
		}
		if !found {
			t.Fatalf("%q = %q is set and not described", name, text)
		}
		if _, err := base.TopicConfig(nil); err != nil {
			t.Fatalf("%q = %q: topics without settings of their own: %v", name, text, err)
		}
	}
}
