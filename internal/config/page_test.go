package config

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/page"
)

var rewrite = flag.Bool("rewrite", false, "write the settings into docs/settings.md")

// reasons says why settings have no effect. A setting belongs to the first row that matches its name.
var reasons = []struct{ title, names, why string }{
	{"Share groups", `^(group\.share|share|errors\.deadletterqueue)\.`, "[Groups](groups.md#share-groups) explains them."},
	{"Streams groups", `^group\.streams\.`, "Streams groups have the one assignor `sticky`, and Java classes cannot be loaded."},
	{"Tiered storage", `^(log\.)?(remote|local)\.|\.tiered\.`, "[Tiered storage](bucket.md) is built in. It loads no plug-ins, and has a fixed number of workers."},
	{"Renewal of Kerberos tickets", `^sasl\.kerberos\.`, "A node asks for a [Kerberos](kerberos.md) ticket when it needs one, and never runs kinit."},
	{"Two-phase commit", `^transaction\.two\.phase\.`, "Two-phase commit (KIP-939) is not built."},
	{"Reporters", `^(kafka\.metrics|metrics?)\.`,
		"Millrace serves its [metrics](metrics.md) over HTTP and loads no reporters. [Client telemetry](telemetry.md) needs none."},
	{"Threads and queues", `^(background\.threads|num\..*threads|group\.coordinator\.|queued\.max\.requests)|\.purgatory\.`,
		"These settings size parts of Kafka that Millrace does not have. It runs one event loop for each CPU core and sizes its workers itself."},
	{"Checkpoints and allocation of files", `checkpoint\.interval\.ms$|preallocate$`,
		"Millrace decides itself when it writes checkpoints. It always allocates a segment in steps, ahead of the last record."},
	{"Metadata quorum", `^(controller\.|metadata\.|broker\.heartbeat\.|log\.dir\.failure\.)`,
		"Millrace has its own implementation of the metadata quorum, with its own time-outs, snapshots and sizes. " +
			"`broker.session.timeout.ms` sets how soon a silent broker is fenced."},
	{"Replication", `^(replica\.|num\.replica\.fetchers|request\.timeout\.ms|socket\.connection\.)|replication\.quota\.`,
		"Millrace replicates with its own protocol, which has no fetchers. Its time-outs and the windows of its throttles are not configurable."},
	{"Sockets", `^socket\.`, "Millrace leaves the buffers and the backlog of sockets to the operating system."},
	{"Start and stop", `^(controlled\.shutdown\.enable|early\.start\.listeners)$`,
		"A broker serves clients only when it is ready. It always hands its leaderships over before it stops."},
	{"Validation of OAuth tokens", `^sasl\.oauthbearer\.(jwks\.endpoint\.retry\.|jwt\.validator\.|scope\.claim\.)`,
		"Millrace validates tokens with its own code, which chooses its retries and ignores scopes. A validator class that is not Kafka's stops the start."},
	{"The broker as a SASL client", `^sasl\.(client\.|login\.|oauthbearer\.(assertion\.|jwt\.retriever\.))`,
		"Kafka uses these settings when a broker authenticates to another one. A node [gets its tokens](node-logins.md#oauthbearer) with its own code, and without assertions."},
	{"Formats of stores", `^ssl\.(key|trust)store\.type$`, "Millrace recognizes PEM, PKCS12, JKS and JCEKS by the content of a store, so every value works."},
	{"Java's TLS", `^ssl\.(protocol|provider|secure\.random\.implementation|(key|trust)manager\.algorithm)$`,
		"Millrace uses the TLS of Go, and `ssl.enabled.protocols` chooses the versions. A provider or an algorithm with checks of its own stops the start."},
}

// authorizerSettings describes the settings of authorizerNames, which the table Broker does not have.
var authorizerSettings = map[string]Setting{
	superUsers:    {Type: String, Doc: "Principals that may do everything, as User:admin;User:node. It needs authorizer.class.name."},
	allowEveryone: {Type: Boolean, Default: "false", Doc: "Whether everyone may use a resource that no ACL covers. It needs authorizer.class.name."},
}

// row is a setting on the page.
type row struct {
	Setting
	ofTopic, ofGroup, ofSubscription bool
}

func (r row) withoutEffect() bool { return r.Support == NoEffect || slices.Contains(detected, r.Name) }

// change says when the setting can change.
func (r row) change() string {
	switch {
	case r.ofTopic, r.ofSubscription, r.ofGroup && r.Support != Refused:
		return "dynamic"
	case IsThrottle(r.Name):
		return "only dynamic"
	case r.Update == ReadOnly, r.Name == "config.providers", r.Support == Refused, r.Support == NoEffect && OfSecurity(r.Name):
		return "static"
	case slices.Contains(perListener, r.Name):
		return "dynamic per listener"
	case r.Update == PerBroker:
		return "dynamic per broker"
	}
	return "dynamic"
}

// item returns the entry of the setting in a list.
func (r row) item() string {
	kind := [...]string{1: "boolean", "string", "int", "short", "long", "double", "list", "class", "password"}[r.Type]
	if r.ofTopic {
		kind = "topic, " + kind
	} else if r.ofGroup {
		kind = "group, " + kind
	} else if r.ofSubscription {
		kind = "client-metrics, " + kind
	}
	value := "default `" + r.Default + "`"
	if r.Null || r.Default == "" {
		value = "no default"
	}
	head := fmt.Sprintf("**`%s`** (%s, %s, %s):", r.Name, kind, value, r.change())
	switch {
	case r.withoutEffect():
		return page.Item(head + " no effect.")
	case r.Support == Refused:
		return page.Item(head + " refused, because " + r.Why + ".")
	}
	return page.Item(head + " " + strings.Join(append([]string{r.Doc}, r.details()...), " "))
}

// details returns sentences about the values and the other defaults of a setting with an effect.
func (r row) details() (sentences []string) {
	add := func(format string, args ...any) { sentences = append(sentences, fmt.Sprintf(format, args...)) }
	if r.OneOf != nil {
		add("Values: `%s`.", strings.Join(r.OneOf, "`, `"))
	}
	if r.Least != 0 {
		add("Values below %d count as %[1]d.", r.Least)
	}
	if r.Most != 0 {
		add("Values above %d count as %[1]d.", r.Most)
	}
	if r.Topic != "" {
		add("Topics override it with `%s`.", r.Topic)
	}
	if len(r.Synonyms) > 0 {
		add("The broker's `%s` sets the default.", r.Synonyms[0].Name)
	}
	if text, differs := withoutFile[r.Name]; differs && !r.ofTopic {
		add("Without a configuration file the default is `%s`.", text)
	}
	if text, differs := replicated[r.Name]; differs {
		add("A cluster that [replicates by default](cluster.md#default-replication) has `%s`.", text)
	}
	return sentences
}

func allRows(t *testing.T) (rows []row) {
	for _, s := range slices.Concat(Broker, quotas) {
		rows = append(rows, row{Setting: s})
	}
	for _, name := range authorizerNames {
		s, described := authorizerSettings[name]
		if !described {
			t.Errorf("%s is missing in authorizerSettings", name)
		}
		s.Name = name
		rows = append(rows, row{Setting: s})
	}
	for _, s := range Topic {
		rows = append(rows, row{Setting: s, ofTopic: true})
	}
	for _, s := range groupSettings {
		if s.broker != "" {
			s.Synonyms = []Synonym{{Name: s.broker}}
		}
		if s.least != "" {
			s.Doc += fmt.Sprintf(" The broker's `%s` and `%s` limit it.", s.least, s.most)
		} else if s.most != "" {
			s.Doc += fmt.Sprintf(" The broker's `%s` limits it.", s.most)
		}
		rows = append(rows, row{Setting: s.Setting, ofGroup: true})
	}
	for _, s := range subscriptionSettings {
		rows = append(rows, row{Setting: s, ofSubscription: true})
	}
	slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(a.Name, b.Name) })
	return rows
}

func TestPageOfSettingsIsCurrent(t *testing.T) {
	rows := allRows(t)
	var b strings.Builder
	// take writes the remaining rows that match, and removes them.
	take := func(heading, text string, matches func(row) bool) {
		b.WriteString("\n" + heading + "\n")
		if text != "" {
			b.WriteString(page.Paragraph(text) + "\n")
		}
		before := len(rows)
		for _, r := range rows {
			if matches(r) {
				b.WriteString(r.item())
			}
		}
		if rows = slices.DeleteFunc(rows, matches); len(rows) == before {
			t.Errorf("no setting belongs to %q", heading)
		}
	}
	works := func(r row) bool { return r.Support == Honoured && !r.withoutEffect() }
	take("## Settings of Millrace", "", func(r row) bool { return works(r) && strings.HasPrefix(r.Name, "millrace.") })
	take("## Topic settings", "", func(r row) bool { return works(r) && r.ofTopic })
	take("## Group settings", "", func(r row) bool { return works(r) && r.ofGroup })
	take("## Subscription settings", "", func(r row) bool { return r.ofSubscription })
	take("## Broker settings", "", works)
	take("## Refused settings", "Only the default is accepted, because it would be unsafe to ignore another value.", func(r row) bool { return r.Support == Refused })
	b.WriteString("\n## Settings without effect\nThese settings are accepted, so that a file for Kafka loads unchanged.\n")
	for _, reason := range reasons {
		names := regexp.MustCompile(reason.names)
		take("### "+reason.title, reason.why, func(r row) bool { return names.MatchString(r.Name) })
	}
	for _, r := range rows {
		t.Errorf("%s has no effect, and no row of reasons says why", r.Name)
	}
	b.WriteString("\n## Other names without effect\n")
	b.WriteString(page.Paragraph("These names are no public settings of a Kafka 4.4 broker. A file may contain them. `*` stands for any ending. "+
		"`zookeeper.connect` is refused unless `process.roles` or `controller.quorum.voters` is set, too.") + "\n")
	for _, group := range ignoredNames {
		names := make([]string, len(group.names))
		for i, name := range group.names {
			names[i] = name
			if strings.HasSuffix(name, ".") || name == "log4j" {
				names[i] += "*"
			}
		}
		b.WriteString(page.Item("`" + strings.Join(names, "`, `") + "`: " + group.why + "."))
	}
	b.WriteString(page.Item("`" + strings.Join(oldAddressNames, "`, `") + "`: `listeners` and `advertised.listeners` have the addresses. " +
		"Without these settings, an old one that names another address stops the start."))
	b.WriteString("\n" + page.Paragraph("The old name `"+timestampDifference+"` does have an effect. "+
		"It sets both `log.message.timestamp.before.max.ms` and `log.message.timestamp.after.max.ms`."))
	page.Check(t, "../../docs/settings.md", b.String(), *rewrite)
}
