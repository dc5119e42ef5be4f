package configcmd

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
)

// changesListeners reports whether the changes concern the listeners of one broker.
func changesListeners(r client.Resource, changes []alteration) bool {
	return r.Kind == kmsg.ConfigResourceTypeBroker && r.Name != "" &&
		slices.ContainsFunc(changes, func(a alteration) bool { return config.IsListenerSetting(a.name) })
}

// reachBroker returns the way to a broker whose listeners are changed, and its settings. The broker
// may advertise a wrong address, which the change is to correct. So an address of --brokers comes
// first. If the broker cannot be reached, any other one takes a request that only deletes.
func reachBroker(ctx context.Context, cl *client.Cluster, r client.Resource, changes []alteration) (kmsg.Requestor, []client.Setting, error) {
	patience := max(cl.Timeout/4, time.Second)
	for _, seed := range cl.Raw.SeedBrokers() {
		one, cancel := context.WithTimeout(ctx, patience)
		settings, err := cl.SettingsFrom(one, seed, r)
		if cancel(); err == nil {
			return seed, settings, nil
		}
	}
	if slices.ContainsFunc(changes, func(a alteration) bool { return a.op != kmsg.IncrementalAlterConfigOpDelete }) {
		settings, err := cl.Settings(ctx, r)
		return cl.Raw, settings, err
	}
	one, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	settings, err := cl.Settings(one, r)
	if err == nil || client.Is(err, client.UnknownBroker) || client.IsDenial(err) {
		return cl.Raw, settings, err
	}
	return anySeed{cl.Raw}, nil, ctx.Err()
}

// anySeed sends a request to the first address of --brokers that responds.
type anySeed struct{ raw *kgo.Client }

func (s anySeed) Request(ctx context.Context, request kmsg.Request) (response kmsg.Response, err error) {
	for _, seed := range s.raw.SeedBrokers() {
		if response, err = seed.Request(ctx, request); err == nil {
			break
		}
	}
	return response, err
}

// withWholeLists replaces += and -= on the settings of listeners by the resulting list. A broker
// would apply them to the default, and not to the value in its configuration file.
func withWholeLists(changes []alteration, settings []client.Setting) []alteration {
	changes = slices.Clone(changes)
	for i, a := range changes {
		at := slices.IndexFunc(settings, func(s client.Setting) bool { return s.Name == a.name })
		if at >= 0 && config.IsListenerSetting(a.name) && a.op != kmsg.IncrementalAlterConfigOpDelete {
			changes[i] = alteration{kmsg.IncrementalAlterConfigOpSet, a.name, *a.valueAfter(settings, settings[at].Value)}
		}
	}
	return changes
}
