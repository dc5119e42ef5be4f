package config

import (
	"fmt"
	"slices"
	"strings"
)

// ignoredNames has the names in files for Kafka that have no effect in Millrace, with the reason.
// Kafka 4.4 ignores them, too, except its internal ones. A name that ends in a dot stands for all
// names with this prefix.
var ignoredNames = []struct {
	why   string
	names []string
}{
	{"Millrace does not use ZooKeeper", []string{"zookeeper.", "migration.", "broker.id.generation.enable", "reserved.broker.max.id",
		"controlled.shutdown.max.retries", "controlled.shutdown.retry.backoff.ms"}},
	{"Millrace has no older protocol or message formats", []string{"inter.broker.protocol.version", "log.message.format.version", "message.format.version",
		"log.message.downconversion.enable", "message.downconversion.enable"}},
	{"the nodes connect to the listener in controller.listener.names", []string{"control.plane.listener.name"}},
	{"the cluster ID is generated when the cluster is created", []string{"cluster.id"}},
	{"commits are always acknowledged by every replica in sync", []string{"offsets.commit.required.acks"}},
	{"Kafka ignores it since 3.0", []string{"quota.producer.default", "quota.consumer.default"}},
	{"Millrace does not store passwords in dynamic settings", []string{"password.encoder."}},
	{"Kafka 4 reads only " + TokenKey, []string{"delegation.token.master.key"}},
	{"leadership moves back at any imbalance, as in Kafka 4", []string{"leader.imbalance.per.broker.percentage"}},
	{"it is internal to Kafka",
		[]string{"auto.include.jmx.reporter", "controller.performance.", "eligible.leader.replicas.enable", "group.consumer.assignor.offload.enable",
			"group.consumer.regex.refresh.interval.ms", "group.coordinator.new.enable", "group.share.assignor.offload.enable",
			"group.share.dlq.manager.class.name", "group.share.enable",
			"group.share.initialize.retry.interval.ms", "group.share.persister.class.name",
			"group.streams.acceptable.recovery.lag", "group.streams.assignor.offload.enable",
			"group.streams.max.warmup.replicas", "group.streams.min.task.offset.interval.ms",
			"group.streams.num.warmup.replicas", "group.streams.task.offset.interval.ms",
			"internal.", "kafka.csv.metrics.", "log.cleaner.hash.algorithm", "producer.id.expiration.check.interval.ms",
			"remote.log.index.file.cache.ttl.ms", "remote.log.manager.task.retry.", "server.max.startup.time.ms",
			"share.coordinator.cold.partition.snapshot.interval.ms",
			"share.coordinator.state.topic.prune.interval.ms", "unclean.leader.election.interval.ms", "unstable."}},
	{"it is for a plug-in or another program",
		[]string{"rlmm.config.", "rsm.config.", "log4j", "kafka.logger", "confluent.", "metrics.jmx.", "metrics.context.",
			"config.storage.", "offset.storage.", "status.storage.", "offset.flush.", "topic.creation.", "create.topics",
			"client.quota.callback.", "cruise.control.", "strimzi.", "create.topic.policy."}},
	// Settings of clients. Names that are similar to a broker setting are left out, because they
	// may be typing errors.
	{"it is for clients", []string{"allow.auto.create.topics", "bootstrap.controllers", "bootstrap.servers", "delivery.timeout.ms", "client.id", "client.rack",
		"consumer.", "fetch.max.wait.ms", "fetch.min.bytes", "group.id", "heartbeat.interval.ms", "max.partition.fetch.bytes",
		"max.poll.interval.ms", "max.request.size", "metadata.max.age.ms", "metadata.max.idle.ms", "producer.",
		"receive.buffer.bytes", "retry.backoff.max.ms", "retry.backoff.ms",
		"sasl.mechanism", "security.protocol", "send.buffer.bytes", "session.timeout.ms", "transaction.timeout.ms", "transactional.id"}},
}

// oldAddressNames has the settings of Kafka before 3.0 for the address of a broker. See
// applyOldNames.
var oldAddressNames = []string{"port", "host.name", "advertised.host.name", "advertised.port"}

// timestampDifference was the limit for both directions until Kafka 4.0.
const timestampDifference = "log.message.timestamp.difference.max.ms"

// noSuchSetting is the reason for a name that is not similar to any setting.
const noSuchSetting = "Kafka brokers have no such setting"

// explainUnknown returns a message for a name that is not in the table of settings: either a
// mistake, or the reason why the name has no effect. Both are empty for names that finish handles.
func explainUnknown(name string) (mistake, why string) {
	if s, base := brokerSetting(name); (s != nil && base != name) || slices.Contains(oldAddressNames, name) ||
		slices.Contains(authorizerNames, name) || name == timestampDifference || strings.HasPrefix(name, providerPrefix) {
		return "", "" // finish and resolve handle these names
	}
	for _, p := range ignoredNames {
		if slices.ContainsFunc(p.names, func(n string) bool {
			return n == name || ((strings.HasSuffix(n, ".") || n == "log4j") && strings.HasPrefix(name, n))
		}) {
			return "", p.why
		}
	}
	if t := lookup(Topic, name); t != nil && len(t.Synonyms) > 0 {
		return fmt.Sprintf("unknown setting: this is the name of a topic setting; did you mean %s?", t.Synonyms[0].Name), ""
	}
	if name == "message.timestamp.difference.max.ms" {
		return "unknown setting; did you mean " + timestampDifference + "?", ""
	}
	if s := suggest(name); s != "" {
		return fmt.Sprintf("unknown setting; did you mean %s?", s), ""
	}
	if names := similarNames(name); names != nil {
		return fmt.Sprintf("unknown setting; did you mean %s?", strings.Join(names, " or ")), ""
	}
	return "", noSuchSetting
}

// similarNames returns the settings that share the most words with a name. They must have at least
// half of all words in common.
func similarNames(name string) (best []string) {
	words := strings.Split(name, ".")
	shared, all := 1, 2
	for i := range Broker {
		others := strings.Split(Broker[i].Name, ".")
		same := 0
		for _, w := range words {
			if slices.Contains(others, w) {
				same++
			}
		}
		switch union := len(words) + len(others) - same; {
		case same*all < shared*union:
		case same*all == shared*union:
			best = append(best, Broker[i].Name)
		default:
			shared = same
			all = union
			best = []string{Broker[i].Name}
		}
	}
	return best[:min(len(best), 4)]
}

// ignore records that a setting in the file has no effect, with the reason.
func (l *loader) ignore(name, why string) {
	for i := range l.ignored {
		if l.ignored[i].why == why {
			l.ignored[i].names = append(l.ignored[i].names, printable(name))
			return
		}
	}
	l.ignored = append(l.ignored, ignored{why, []string{printable(name)}})
}

// ignored has the settings without effect that have the same reason.
type ignored struct {
	why   string
	names []string
}

func (i ignored) String() string {
	return fmt.Sprintf("without effect: %s (%s)", strings.Join(i.names, ", "), i.why)
}

// applyOldNames applies settings of older Kafka versions that would change the result if they were
// ignored.
func (l *loader) applyOldNames(st *state) {
	if _, zookeeper := l.set["zookeeper.connect"]; zookeeper && l.set["process.roles"].source != StaticBroker &&
		st.voters == nil && l.set["zookeeper.connect"].text != "" {
		l.fail("zookeeper.connect", "Millrace does not use ZooKeeper; "+
			"for a single broker set process.roles=broker,controller, for a cluster set controller.quorum.voters=id@host:port,...")
	}
	if limit, ok := l.set[timestampDifference]; ok {
		for _, name := range []string{"log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"} {
			if _, set := l.set[name]; !set {
				l.set[name] = limit
			}
		}
		l.warnings = append(l.warnings,
			limit.where+": "+timestampDifference+" is now called log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms")
	}
	for _, m := range []struct {
		now        string
		host, port string
		listeners  []Listener
	}{{"listeners", "host.name", "port", st.listeners}, {"advertised.listeners", "advertised.host.name", "advertised.port", st.effectiveAdvertised()}} {
		for _, name := range []string{m.host, m.port} {
			old, ok := l.set[name]
			if !ok {
				continue
			}
			if l.set[m.now].source != StaticBroker && !slices.ContainsFunc(m.listeners, func(o Listener) bool {
				return (name == m.host && o.Host == old.text) || (name == m.port && fmt.Sprint(o.Port) == old.text)
			}) {
				l.fail(name, "this old setting has no effect; set %s=PLAINTEXT://host:port instead (got %q)", m.now, old.text)
				continue
			}
			l.ignore(name, m.now+" has the address")
		}
	}
}

// effectiveAdvertised returns the listeners with the addresses that clients are told.
func (st *state) effectiveAdvertised() []Listener {
	if len(st.advertised) > 0 {
		return st.advertised
	}
	return st.listeners
}
