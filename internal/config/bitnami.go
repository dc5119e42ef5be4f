package config

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config/images"
)

// readBitnamiSecrets sets the variables whose values are in files. Bitnami's image skips a file that
// it cannot read. That would leave a default password in force, so it is a mistake here.
func (l *loader) readBitnamiSecrets() {
	for _, name := range images.BitnamiVariables {
		path := l.env.Variables[name+"_FILE"]
		if path == "" {
			continue
		}
		text, err := textfile.Read(path)
		if err != nil {
			l.failAt(name+"_FILE", "%v", err)
		}
		l.env.Variables[name] = strings.TrimRight(text, "\n")
	}
}

// completeBitnami applies Bitnami's variables, except those for users.
func (l *loader) completeBitnami() {
	for _, name := range []string{"node.id", "controller.quorum.voters"} {
		command := "KAFKA_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_")) + "_COMMAND"
		if l.env.Variables[command] != "" && l.set[name].source != StaticBroker {
			l.failAt(command, "not supported: this image runs no shell commands; set %s", strings.TrimSuffix(command, "_COMMAND"))
		}
	}
	l.dropZooKeeper()
	l.keepNodeID()
	for name, v := range l.set {
		if strings.HasSuffix(name, "store.location") {
			v.text = l.env.CopiedByBitnami(v.text)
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
	if !images.IsBitnamiName(l.set[connect].where) {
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
	alone := st.voters == nil || (st.controls && len(st.voters) == 1 && st.voters[0].ID == AnyNode)
	if !images.IsBitnamiName(asked.where) || asked.text == stored || !alone || len(dirs) == 0 {
		return
	}
	text, _ := textfile.Read(l.env.Path(dirs[0], "meta.properties")) // a new directory has none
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
	file := func(name string) string { return l.env.BitnamiFile(filepath.Join("certs", name)) }
	isSet := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return l.set[name].text != "" })
	}
	keys := file("kafka.keystore.jks")
	key := file("kafka.keystore.key")
	chain := file("kafka.keystore.pem")
	trusted := cmp.Or(file("kafka.truststore.jks"), file("kafka.truststore.pem"))
	if strings.EqualFold(l.env.Variables["KAFKA_TLS_TYPE"], "PEM") {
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
		l.warn("%s/certs has neither kafka.keystore.jks, nor kafka.keystore.key with kafka.keystore.pem", images.BitnamiMounted)
	}
	if !isSet("ssl.truststore.location", "ssl.truststore.certificates") {
		l.setDefault("ssl.truststore.location", cmp.Or(l.env.CopiedByBitnami(l.env.Variables["KAFKA_TLS_TRUSTSTORE_FILE"]), trusted), "")
	}
	const variable = "KAFKA_CERTIFICATE_PASSWORD"
	password, err := variableValue(variable, l.env.Variables[variable])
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
	switch text := l.env.Variables[variable]; {
	case text == "" && l.hasBitnamiListeners():
		l.setDefault(auth, "required", "")
	case text == "" || l.set[auth].where == "-o":
	case st.uses(func(o Listener) bool { return o.Protocol == "SSL" }):
		l.put(auth, text, variable)
	case text != "none":
		l.warn("%s has no effect on SASL_SSL listeners, as in Kafka; set KAFKA_TLS_NAME_CLIENT_AUTH with the name of the listener", variable)
	}
	for name, text := range l.env.Variables {
		if part := images.BitnamiClientAuth().FindStringSubmatch(name); part != nil && text != "" {
			if key := listenerPrefix(part[1]) + auth; l.set[key].where != "-o" {
				l.put(key, text, name)
			}
		}
	}
}

// hasBitnamiListeners reports whether the listeners are defined as only Bitnami's image reads them.
// Files for other images often have a stray variable of Bitnami, which must not bring its defaults.
func (l *loader) hasBitnamiListeners() bool {
	return images.IsBitnamiName(l.set["listeners"].where) || images.IsBitnamiName(l.set[protocolMap].where) || l.env.BitnamiFile("certs") != ""
}
