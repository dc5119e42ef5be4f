package configcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/observe"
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
		cancel()
		if err == nil {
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

// editsList reports whether the change is += or -= on a setting of listeners.
func (a alteration) editsList() bool {
	return config.IsListenerSetting(a.name) && (a.op == kmsg.IncrementalAlterConfigOpAppend || a.op == kmsg.IncrementalAlterConfigOpSubtract)
}

// checkInForce refuses += and -= while a broker cannot open its stored listeners. The broker then
// returns only those in force, so the resulting list would delete the others.
func checkInForce(ctx context.Context, cl *client.Cluster, r client.Resource, changes []alteration) error {
	if !slices.ContainsFunc(changes, alteration.editsList) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, max(cl.Timeout/4, time.Second))
	defer cancel()
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Nodes: true})
	if err != nil {
		return nil // Kafka has no reports, and the change may be the remedy for a wrong address
	}
	for _, n := range report.Nodes {
		if fmt.Sprint(n.ID) == r.Name && n.ListenerFailure != "" {
			return cli.NewFailure(cli.ExitFailed, "listeners_not_in_force",
				fmt.Sprintf("%s: += and -= would delete stored listeners that are not in force: %s", r, n.ListenerFailure),
				"set the whole list with =, "+config.ListenersRemedy(int(n.ID)))
		}
	}
	return nil
}

// withWholeLists replaces += and -= on the settings of listeners by the resulting list. A broker
// would apply them to the default, and not to the value in its configuration file. An entry to remove
// must exist, because the user would otherwise take an open port for closed.
func withWholeLists(r client.Resource, changes []alteration, settings []client.Setting) ([]alteration, error) {
	changes = slices.Clone(changes)
	for i, a := range changes {
		at := slices.IndexFunc(settings, func(s client.Setting) bool { return s.Name == a.name })
		if at < 0 || !a.editsList() {
			continue
		}
		list := entriesOf(client.OrEmpty(settings[at].Value))
		for _, entry := range entriesOf(a.value) {
			same := func(other string) bool { return strings.EqualFold(other, entry) }
			switch found, adds := slices.ContainsFunc(list, same), a.op == kmsg.IncrementalAlterConfigOpAppend; {
			case adds && !found:
				list = append(list, entry)
			case !adds && found:
				list = slices.DeleteFunc(list, same)
			case !adds:
				return nil, cli.NewFailure(cli.ExitFailed, "unknown_entry",
					fmt.Sprintf("%s: %s has no entry %q (it has %q)", r, a.name, entry, client.OrEmpty(settings[at].Value)),
					"name a whole entry of that list")
			}
		}
		changes[i] = alteration{kmsg.IncrementalAlterConfigOpSet, a.name, strings.Join(list, ",")}
	}
	return changes, nil
}

// entriesOf returns the entries of a list without the blanks around them.
func entriesOf(list string) (entries []string) {
	for entry := range strings.SplitSeq(list, ",") {
		if entry = strings.TrimSpace(entry); entry != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}
