package config

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/textfile"
)

// Bitnami's image takes Kafka's settings from variables KAFKA_CFG_*. It has variables of its own for
// users and certificates, and copies the directory bitnamiMounted into bitnamiConfig at its start.
const (
	bitnamiPrefix  = "KAFKA_CFG_"
	bitnamiMounted = "/bitnami/kafka/config"
	bitnamiConfig  = "/opt/bitnami/kafka/config"
)

// bitnamiVariables are not settings of Kafka. With the suffix _FILE each names a file with its value.
var bitnamiVariables = []string{
	"KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD",
	"KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD", "KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD",
	"KAFKA_CERTIFICATE_PASSWORD", "KAFKA_TLS_TYPE", "KAFKA_TLS_TRUSTSTORE_FILE", "KAFKA_TLS_CLIENT_AUTH", "KAFKA_MOUNTED_CONF_DIR",
	"KAFKA_NODE_ID_COMMAND", "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND",
	// These are for Kafka's format step and for the files of Kafka's tools in the image.
	"KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_SKIP_KRAFT_STORAGE_INIT", "KAFKA_INITIAL_CONTROLLERS",
	"KAFKA_CLIENT_LISTENER", "KAFKA_CLIENT_LISTENER_NAME", "KAFKA_CLIENT_SASL_MECHANISM",
}

// bitnamiClientAuth matches the variable with ssl.client.auth of one listener.
var bitnamiClientAuth = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^KAFKA_TLS_(.+)_CLIENT_AUTH$`)
})

// bitnamiAliases has the settings for which KAFKA_X is stronger than KAFKA_CFG_X in Bitnami's image.
var bitnamiAliases = []string{"advertised.listeners", "auto.create.topics.enable", "broker.id", "controller.quorum.voters", "default.replication.factor",
	"delete.topic.enable", "inter.broker.listener.name", "listener.security.protocol.map", "listeners", "log.dirs", "log.flush.interval.messages",
	"log.flush.interval.ms", "log.retention.bytes", "log.retention.hours", "log.segment.bytes", "message.max.bytes", "node.id", "num.io.threads",
	"num.network.threads", "num.partitions", "num.recovery.threads.per.data.dir", "offsets.topic.replication.factor", "process.roles",
	"socket.receive.buffer.bytes", "socket.request.max.bytes", "socket.send.buffer.bytes", "ssl.endpoint.identification.algorithm",
	"transaction.state.log.min.isr", "transaction.state.log.replication.factor"}

// bitnamiOldNames has the variables of old images with their settings.
var bitnamiOldNames = map[string]string{
	"KAFKA_LOGS_DIRS": "log.dirs", "KAFKA_SEGMENT_BYTES": "log.segment.bytes", "KAFKA_MAX_MESSAGE_BYTES": "message.max.bytes",
}

// bitnamiListenerNames restores the underscore in the two names of listeners that Bitnami knows.
var bitnamiListenerNames = strings.NewReplacer("name.sasl.ssl.", "name.sasl_ssl.", "name.sasl.plaintext.", "name.sasl_plaintext.")

func isBitnamiVariable(name string) bool {
	return slices.Contains(bitnamiVariables, name) || slices.Contains(bitnamiVariables, strings.TrimSuffix(name, "_FILE")) ||
		bitnamiClientAuth().MatchString(name)
}

// isBitnamiName reports whether only Bitnami's image takes a setting from this variable.
func isBitnamiName(name string) bool {
	return strings.HasPrefix(name, bitnamiPrefix) || bitnamiOldNames[name] != ""
}

// isBitnami reports whether the variables were written for Bitnami's image.
func (e environment) isBitnami() bool {
	for name := range e.variables {
		if strings.HasPrefix(name, bitnamiPrefix) || isBitnamiVariable(name) {
			return true
		}
	}
	return e.variables["ALLOW_PLAINTEXT_LISTENER"] != ""
}

// bitnamiFile returns the path of a file in one of Bitnami's directories for the configuration, or
// "".
func (e environment) bitnamiFile(name string) string {
	return firstFile(e.path(cmp.Or(e.variables["KAFKA_MOUNTED_CONF_DIR"], bitnamiMounted), name), e.path(bitnamiConfig, name))
}

// copiedByBitnami returns the place of a file that Bitnami's image would have copied to the path. It
// returns other paths unchanged.
func (e environment) copiedByBitnami(path string) string {
	if name, ok := strings.CutPrefix(path, bitnamiConfig+"/"); ok {
		return cmp.Or(e.bitnamiFile(name), path)
	}
	return path
}

// readBitnamiSecrets sets the variables whose values are in files. Bitnami's image skips a file that
// it cannot read. That would leave a default password in force, so it is a mistake here.
func (l *loader) readBitnamiSecrets() {
	for _, name := range bitnamiVariables {
		path := l.env.variables[name+"_FILE"]
		if path == "" {
			continue
		}
		text, err := textfile.Read(path)
		if err != nil {
			l.failAt(name+"_FILE", "%v", err)
		}
		l.env.variables[name] = strings.TrimRight(text, "\n")
	}
}

// completeBitnami applies Bitnami's variables, except those for users.
func (l *loader) completeBitnami() {
	for _, name := range []string{"node.id", "controller.quorum.voters"} {
		command := "KAFKA_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_")) + "_COMMAND"
		if l.env.variables[command] != "" && l.set[name].source != StaticBroker {
			l.failAt(command, "not supported: this image runs no shell commands; set %s", strings.TrimSuffix(command, "_COMMAND"))
		}
	}
	l.dropZooKeeper()
	l.keepNodeID()
	for name, v := range l.set {
		if strings.HasSuffix(name, "store.location") {
			v.text = l.env.copiedByBitnami(v.text)
			l.set[name] = v
		}
	}
	if st := l.preview(); st.uses(Listener.TLS) {
		l.readBitnamiStores()
		l.setBitnamiClientAuth(st)
	}
}

// dropZooKeeper lets a single broker start whose variables name ZooKeeper. Settings that point to
// further brokers stay refused, because each of those brokers would become a cluster of its own.
func (l *loader) dropZooKeeper() {
	const connect = "zookeeper.connect"
	if !isBitnamiName(l.set[connect].where) {
		return
	}
	for _, name := range []string{
		"broker.id", "node.id", "default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.replication.factor",
	} {
		if parseWhole(l.set[name].text) > 1 {
			return
		}
	}
	if l.preview().voters == nil {
		l.warn("%s: this node runs alone; for a cluster set KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=id@host:port,...", l.set[connect].where)
	}
	delete(l.set, connect)
}

// keepNodeID keeps the id of a single node whose data was written by a release that did not read
// Bitnami's variables. That release has used the default id, and the id of a directory is fixed.
func (l *loader) keepNodeID() {
	st := l.preview()
	asked, stored := st.set["node.id"], withoutFile["node.id"]
	dirs := splitList(l.set["log.dirs"].text)
	alone := st.voters == nil || st.controls && len(st.voters) == 1 && st.voters[0].ID == AnyNode
	if !isBitnamiName(asked.where) || asked.text == stored || !alone || len(dirs) == 0 {
		return
	}
	text, _ := textfile.Read(l.env.path(dirs[0], "meta.properties")) // a new directory has none
	properties, _ := parseProperties(text)
	if !slices.ContainsFunc(properties, func(p property) bool { return p.key == "node.id" && p.value == stored }) {
		return
	}
	l.warn("%s=%s has no effect, because the data in %s belongs to node %s", asked.where, asked.text, dirs[0], stored)
	l.set["node.id"] = value{stored, "", Default}
	delete(l.set, "broker.id")
	delete(l.set, "controller.quorum.voters")
}

// readBitnamiStores uses the files in the directory certs, unless the settings name other stores.
func (l *loader) readBitnamiStores() {
	file := func(name string) string { return l.env.bitnamiFile(filepath.Join("certs", name)) }
	isSet := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return l.set[name].text != "" })
	}
	keys, key, chain := file("kafka.keystore.jks"), file("kafka.keystore.key"), file("kafka.keystore.pem")
	trusted := cmp.Or(file("kafka.truststore.jks"), file("kafka.truststore.pem"))
	if strings.EqualFold(l.env.variables["KAFKA_TLS_TYPE"], "PEM") {
		keys, trusted = "", cmp.Or(file("kafka.truststore.pem"), trusted)
	}
	switch {
	case isSet("ssl.keystore.location", "ssl.keystore.key"):
	case keys != "":
		l.setDefault("ssl.keystore.location", keys, "")
	case key != "" && chain != "":
		for name, path := range map[string]string{"ssl.keystore.key": key, "ssl.keystore.certificate.chain": chain} {
			text, err := textfile.Read(path)
			if err != nil {
				l.failAt(name, "%v", err)
			}
			l.setDefault(name, text, path)
		}
	default:
		l.warn("%s/certs has neither kafka.keystore.jks, nor kafka.keystore.key with kafka.keystore.pem", bitnamiMounted)
	}
	if !isSet("ssl.truststore.location", "ssl.truststore.certificates") {
		l.setDefault("ssl.truststore.location", cmp.Or(l.env.copiedByBitnami(l.env.variables["KAFKA_TLS_TRUSTSTORE_FILE"]), trusted), "")
	}
	const variable = "KAFKA_CERTIFICATE_PASSWORD"
	password, err := variableValue(variable, l.env.variables[variable])
	if err != nil {
		l.errs = append(l.errs, err)
	}
	for _, name := range []string{"ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"} {
		l.setDefault(name, strings.TrimSpace(password), variable)
	}
}

// setBitnamiClientAuth applies the variables KAFKA_TLS_*CLIENT_AUTH. Without them Bitnami's SSL
// listeners demand a certificate of the client.
func (l *loader) setBitnamiClientAuth(st *state) {
	const auth, variable = "ssl.client.auth", "KAFKA_TLS_CLIENT_AUTH"
	switch text := l.env.variables[variable]; {
	case text == "" && l.hasBitnamiListeners():
		l.setDefault(auth, "required", "")
	case text == "" || l.set[auth].where == "-o":
	case st.uses(func(o Listener) bool { return o.Protocol == "SSL" }):
		l.put(auth, text, variable)
	case text != "none":
		l.warn("%s has no effect on SASL_SSL listeners, as in Kafka; set KAFKA_TLS_NAME_CLIENT_AUTH with the name of the listener", variable)
	}
	for name, text := range l.env.variables {
		if part := bitnamiClientAuth().FindStringSubmatch(name); part != nil && text != "" {
			if key := listenerPrefix(part[1]) + auth; l.set[key].where != "-o" {
				l.put(key, text, name)
			}
		}
	}
}

// hasBitnamiListeners reports whether the listeners are defined as only Bitnami's image reads them.
// Files for other images often have a stray variable of Bitnami, which must not bring its defaults.
func (l *loader) hasBitnamiListeners() bool {
	return isBitnamiName(l.set["listeners"].where) || isBitnamiName(l.set[protocolMap].where) || l.env.bitnamiFile("certs") != ""
}
