package config

import (
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/textfile"
)

// MountedFile is the place of the configuration file that a user mounts into a container. It is the
// same as in the image of Apache Kafka.
const MountedFile = "/mnt/shared/config/server.properties"

// inContainer has the defaults of a broker in a container. The container is a network of its own,
// and its user decides which ports others can reach.
var inContainer = map[string]string{
	"listeners":               "PLAINTEXT://:9092",
	"log.dirs":                "/var/lib/millrace",
	"millrace.admin.listener": ":9644",
	"millrace.allow.insecure": "true",
}

// LoadContainer does the same as Load for a broker in a container. The variables KAFKA_* set
// properties, as in the image of Apache Kafka. They are stronger than the file and weaker than the
// overrides. Without a name of a file it reads MountedFile, if that exists.
func LoadContainer(file string, environ, overrides []string) (*Config, error) {
	return LoadContainerWith(nil, file, environ, overrides)
}

// LoadContainerWith does the same as LoadContainer with other defaults for some settings.
func LoadContainerWith(defaults map[string]string, file string, environ, overrides []string) (*Config, error) {
	if file == "" {
		if _, err := os.Stat(MountedFile); err == nil {
			file = MountedFile
		}
	}
	all := []map[string]string{inContainer, defaults}
	if file == "" {
		all = slices.Insert(all, 0, withoutFile)
	}
	l := newLoader(all...)
	l.container, l.variables = true, kafkaVariables(environ)
	var properties []property
	if file != "" {
		text, err := textfile.Read(file)
		if err != nil {
			return nil, err
		}
		properties = l.parse(file, text)
	}
	return l.load(file, properties, overrides)
}

// variable is an environment variable that sets a property.
type variable struct{ name, key, value string }

// notProperties has the variables KAFKA_* that Apache Kafka's image uses for other purposes.
var notProperties = []string{"KAFKA_VERSION", "KAFKA_HEAP_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "KAFKA_JMX_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS",
	"KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS", "KAFKA_TOOLS_LOG4J_LOGLEVEL", "KAFKA_JMX_HOSTNAME", "KAFKA_JMX_PORT"}

// kafkaVariables returns the properties in the environment, sorted by variable. The names follow
// the rules of Apache Kafka's image: KAFKA_AB_C is ab.c, KAFKA_AB__C is ab_c, and KAFKA_AB___C is
// ab-c.
func kafkaVariables(environ []string) (list []variable) {
	for _, v := range environ {
		name, text, _ := strings.Cut(v, "=")
		key, ok := strings.CutPrefix(name, "KAFKA_")
		if !ok || key == "" || slices.Contains(notProperties, name) || ofKubernetes(key, text) {
			continue
		}
		key = strings.ReplaceAll(strings.ToLower(key), "_", ".")
		key = strings.ReplaceAll(key, "...", "-")
		key = strings.ReplaceAll(key, "..", "_")
		list = append(list, variable{name, key, text})
	}
	slices.SortFunc(list, func(a, b variable) int { return strings.Compare(a.name, b.name) })
	return list
}

// ofKubernetes reports whether Kubernetes has set the variable. It sets KAFKA_SERVICE_HOST,
// KAFKA_PORT=tcp://10.0.0.1:9092 and more in every pod beside a service that is named kafka.
func ofKubernetes(key, text string) bool {
	return strings.HasPrefix(key, "SERVICE_") || strings.HasPrefix(text, "tcp://") || strings.HasPrefix(key, "PORT_")
}

// deriveListeners opens the ports of advertised.listeners on all addresses, if listeners is not
// configured. Apache Kafka's image does the same.
func (l *loader) deriveListeners() {
	advertised := l.set["advertised.listeners"].text
	if advertised == "" {
		l.warnings = append(l.warnings, "clients are told the address of this container; for clients outside of its network publish port 9092 and set KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092")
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
