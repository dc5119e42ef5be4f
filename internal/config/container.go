package config

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config/images"
)

// MountedFile is the place of the configuration file that a user mounts into a container. It is the
// same as in the image of Apache Kafka.
const MountedFile = "/mnt/shared/config/server.properties"

// inContainer has the defaults of a broker in a container. The container is a network of its own,
// and its user decides which ports others can reach.
var inContainer = map[string]string{
	"listeners":               "PLAINTEXT://:9092",
	"log.dirs":                images.OwnVolume,
	"millrace.admin.listener": ":9644",
	"millrace.allow.insecure": "true",
}

// LoadContainer does the same as Load for a broker in a container. The variables KAFKA_* set
// properties, as in the images of Apache Kafka, Confluent and Bitnami. They are stronger than the
// file and weaker than the overrides. Without a name of a file it reads MountedFile or Bitnami's
// file, if one exists. defaults replaces the defaults of some settings.
func LoadContainer(defaults map[string]string, file string, environ, overrides []string) (*Config, error) {
	_, c, err := loadContainer(newEnvironment("", environ), defaults, file, overrides)
	return c, err
}

// PeekContainer returns the configuration of a container without checking it, for its health check.
// The settings may be valid only with the flags of the server, which another process does not know.
// The listeners are missing if they are invalid.
func PeekContainer(file string, environ []string) (*Config, error) {
	l, c, err := loadContainer(newEnvironment("", environ), nil, file, nil)
	if err == nil || l == nil {
		return c, err
	}
	c = new(Config)
	c.state.Store(l.preview())
	return c, nil
}

// loadContainer returns the loader, too, unless the file cannot be read.
func loadContainer(e environment, defaults map[string]string, file string, overrides []string) (*loader, *Config, error) {
	file = cmp.Or(file, images.FirstFile(e.Path(MountedFile)), e.BitnamiFile("server.properties"))
	all := []map[string]string{inContainer, defaults}
	if file == "" {
		all = slices.Insert(all, 0, withoutFile)
	}
	l := newLoader(all...)
	l.container, l.env = true, e
	l.readBitnamiSecrets()
	var properties []property
	if file != "" {
		text, err := textfile.Read(file)
		if err != nil {
			return nil, nil, err
		}
		properties = l.parse(file, text)
	}
	c, err := l.load(file, properties, overrides)
	return l, c, err
}

// completeContainer does what the start scripts of the images do after they have set the properties.
func (l *loader) completeContainer() {
	l.chooseDataDir()
	l.deriveListeners()
	if l.preview().uses(Listener.TLS) {
		l.readSecrets()
	}
	jaas := l.env.jaasPath()
	if l.env.IsBitnami() {
		l.completeBitnami()
		jaas = cmp.Or(l.env.CopiedByBitnami(jaas), l.env.BitnamiFile("kafka_jaas.conf"))
		l.addBitnamiUsers(jaas != "")
	}
	l.readJAASFile(jaas)
	l.protectReplication()
	if l.env.IsBitnami() {
		l.addBitnamiBrokerLogin()
	}
	l.readRegistryVariables()
}

// preview returns the state that the settings give so far, in spite of mistakes.
func (l *loader) preview() *state {
	scratch := loader{set: maps.Clone(l.set)}
	return scratch.finish()
}

// setDefault gives a value to a setting that has none. where appears in messages.
func (l *loader) setDefault(name, text, where string) {
	if _, set := l.set[name]; !set && text != "" {
		l.set[name] = value{text, where, Default}
	}
}

// deriveListeners opens the ports of advertised.listeners on all addresses, if listeners is not
// configured. Apache Kafka's image does the same.
func (l *loader) deriveListeners() {
	advertised := l.set["advertised.listeners"].text
	if advertised == "" && l.preview().controllerOnly {
		return
	}
	if advertised == "" {
		first := Listener{Name: "PLAINTEXT", Port: 9092}
		if listeners := l.preview().listeners; len(listeners) > 0 {
			first = listeners[0]
		}
		l.warn("clients are told the address of this container; "+
			"for clients outside of its network publish port %d and set KAFKA_ADVERTISED_LISTENERS=%s://localhost:%[1]d", cmp.Or(first.Port, 9092), first.Name)
		return
	}
	if l.set["listeners"].source != Default {
		return
	}
	items := splitList(advertised)
	for i, item := range items {
		name, address, _ := strings.Cut(item, "://")
		items[i] = name + "://" + address[max(strings.LastIndexByte(address, ':'), 0):]
	}
	l.set["listeners"] = value{strings.Join(items, ","), "", Default}
}
