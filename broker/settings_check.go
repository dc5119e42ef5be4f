package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/cordon"
	"github.com/millrace/millrace/internal/node/listen"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The controller decides on the settings of a broker, but only that broker knows its listeners and
// can read its key stores. So the broker that gets the request checks it first. The request carries
// the result to the controller, which refuses the resource after its own checks.

// settingsRefusals has the reasons why the broker that got a request refuses its settings. An empty
// reason refuses nothing. The nodes exchange it as JSON, so the names of the fields must stay.
type settingsRefusals struct {
	OneBroker  string `json:",omitempty"`
	AllBrokers string `json:",omitempty"`
	// CheckedBy is the id of that broker in decimal. Releases up to 0.3.0 leave it out.
	CheckedBy string `json:",omitempty"`
}

// maxRefusal is the longest reason in bytes. With its escapes in JSON it must fit into maxOrigin.
const maxRefusal = 2000

func (r *settingsRefusals) of(oneBroker bool) *string {
	if oneBroker {
		return &r.OneBroker
	}
	return &r.AllBrokers
}

// addTo returns rules that also give these refusals.
func (r *settingsRefusals) addTo(rules *meta.Rules) *meta.Rules {
	with := *rules
	with.CheckedBy = r.CheckedBy
	with.CheckBroker = func(set map[string]string, oneBroker bool) error {
		err := rules.CheckBroker(set, oneBroker)
		if reason := *r.of(oneBroker); err == nil && reason != "" {
			return errors.New(reason)
		}
		return err
	}
	return &with
}

// checkSettingsFirst checks the settings of brokers in a client's request on a worker, and serves
// the request afterwards. It returns false if the request has nothing to check.
func (n *Node) checkSettingsFirst(c *call, a *api) bool {
	if c.client.node || c.refusals != nil || !c.allowedSilently(meta.OpAlterConfigs, meta.ACLCluster, meta.ClusterName) {
		return false
	}
	changes := brokerChanges(c)
	if len(changes) == 0 {
		return false
	}
	c.refusals = &settingsRefusals{CheckedBy: strconv.Itoa(int(n.id))}
	// The client may use a new listener or create a topic next, so the controller must know changed
	// listeners and cordons by then.
	c.followUp = func(respond func()) {
		n.broker.clientListeners.AfterChange(func() { n.broker.registration.ReportCordons(n.image(), respond) })
	}
	c.holdConnection()
	c.resume(adminIO, func() {
		checker := settingsChecker{n.id, n.config, n.listeners, n.broker.clientListeners, n.broker.cordons, n.log}
		for i := range changes {
			if reason := c.refusals.of(changes[i].Resource.Name != ""); *reason == "" {
				if err := checker.check(n.image(), *n.broker.member.Controller.Rules(), &changes[i]); err != nil {
					*reason = strings.ToValidUTF8(fmt.Sprintf("%.*s", maxRefusal, err), "?")
				}
			}
		}
		c.resume(c.adminLane(), func() { n.route(c, a) })
	})
	return true
}

// brokerChanges returns the changes of brokers in a request that the controller may accept. The
// handler reports a request that cannot be decoded.
func brokerChanges(c *call) []meta.ResourceChange {
	return slices.DeleteFunc(requestedChanges(c), func(one meta.ResourceChange) bool { return one.Resource.Type != meta.BrokerResource })
}

// requestedChanges returns the changes in AlterConfigs or IncrementalAlterConfigs.
func requestedChanges(c *call) (changes []meta.ResourceChange) {
	if c.header.Key == wire.KeyAlterConfigs {
		if req := new(wire.AlterConfigsRequest); req.Decode(c.header.Version, c.body) == nil {
			changes = replacementsOf(req)
		}
	} else if req := new(wire.IncrementalAlterConfigsRequest); req.Decode(c.header.Version, c.body) == nil {
		for i := range req.Resources {
			changes = append(changes, changeOf(&req.Resources[i]))
		}
	}
	return changes
}

// settingsChecker checks changes of settings against the state of one broker.
type settingsChecker struct {
	id        int32
	config    *config.Config
	listeners *login.Listeners
	sockets   *listen.Service
	cordons   *cordon.Dirs
	log       *slog.Logger
}

// check returns an error if a change would not have its effect on this broker. Settings
// that the change does not name are not checked, so that an old mistake prevents no other change.
func (k *settingsChecker) check(im *meta.Image, rules meta.Rules, change *meta.ResourceChange) error {
	if id, err := strconv.ParseInt(change.Resource.Name, 10, 32); err == nil && int32(id) != k.id {
		for _, one := range change.Changes {
			if one.Op != meta.DeleteConfig && config.OfSecurity(one.Name) {
				//lint:ignore ST1005 Kafka's wording
				return fmt.Errorf("Unexpected broker id, expected %d, but received %d: only that broker can check %s", k.id, id, one.Name)
			}
		}
		return nil
	}
	mine, all := im.BrokerConfig(k.id)
	before := config.WithDynamic(k.config, mine, all)
	var refusal error
	rules.CheckBroker = func(set map[string]string, oneBroker bool) error {
		was, after := all, config.WithDynamic(k.config, mine, set)
		if oneBroker {
			was, after = mine, config.WithDynamic(k.config, set, all)
		}
		listeners := &listen.Change{Before: before, After: after, Named: change.Changes, Image: im}
		if refusal = before.CheckDynamic(set, oneBroker); refusal == nil && oneBroker {
			refusal = listeners.Plan()
		}
		if refusal == nil {
			refusal = config.CheckHarm(before, after)
		}
		if refusal == nil {
			refusal = k.checkEffects(change, was, set, after)
		}
		if refusal == nil && oneBroker {
			refusal = k.listeners.CheckKeytabs(before, after)
		}
		if refusal == nil && oneBroker {
			refusal = k.cordons.Check(before, after)
		}
		if refusal == nil && oneBroker {
			refusal = k.sockets.Check(listeners)
		}
		if refusal == nil && oneBroker {
			refusal = k.listeners.CheckTLS(before, after, change.Changes)
		}
		return refusal
	}
	meta.AlterConfigs(im, []meta.ResourceChange{*change}, k.id, &rules) // the controller finds its other errors, too
	return refusal
}

// checkZeroLimits checks the resulting settings of one broker. If set has the defaults of all brokers,
// it checks each of them, because their own settings differ.
func checkZeroLimits(c *config.Config, im *meta.Image, id int32, set map[string]string, oneBroker bool) (err error) {
	if oneBroker {
		own, all := im.BrokerConfig(id)
		return config.CheckZeroLimits(config.WithDynamic(c, own, all), config.WithDynamic(c, set, all))
	}
	im.EachBroker(func(b *meta.Broker) bool {
		own, all := im.BrokerConfig(b.ID)
		err = config.CheckZeroLimits(config.WithDynamic(c, own, all), config.WithDynamic(c, own, set))
		return err == nil
	})
	return err
}

// settingsRules returns the rules for a change of the settings of broker id, or of other resources.
// A client may send the change to another broker than the one it affects, so the controller also
// refuses limits of 0 that would lock all clients out. It does not know that broker's file.
func (h *controllerHalf) settingsRules(c *call, im *meta.Image, id int32) *meta.Rules {
	rules := h.member.Controller.Rules()
	if c.refusals != nil {
		rules = c.refusals.addTo(rules)
	}
	checkValues := rules.CheckBroker
	rules.CheckBroker = func(set map[string]string, oneBroker bool) error {
		if err := checkValues(set, oneBroker); err != nil {
			return err
		}
		return checkZeroLimits(h.config, im, id, set, oneBroker)
	}
	return rules
}

// checkEffects checks the settings that a change gives a new value. was and set are those of the
// resource before and after the change.
func (k *settingsChecker) checkEffects(change *meta.ResourceChange, was, set map[string]string, after *config.Config) error {
	const mostWarnings = 10
	warnings := 0
	for _, one := range change.Changes {
		text, has := set[one.Name]
		if old, had := was[one.Name]; !has || (had && old == text && change.Replace) {
			continue
		}
		warning, err := config.CheckEffect(after, one.Name, text)
		if err != nil {
			return err
		}
		if warning != "" && warnings < mostWarnings {
			warnings++
			k.log.Warn("a client sets a setting that has no effect", "name", fmt.Sprintf("%.200s", one.Name), "reason", warning)
		}
	}
	return nil
}
