// Package images knows the container images of Apache Kafka, Confluent and Bitnami: the settings
// for which their variables stand, the places of their files, and their volumes. The package config
// decides what a node does with these facts.
package images

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Environment has the variables of the process, and the files of its container.
type Environment struct {
	Variables map[string]string
	root      string // comes before the fixed paths of the images; "" except in tests
}

// NewEnvironment returns the environment with the variables NAME=value.
func NewEnvironment(root string, environ []string) Environment {
	e := Environment{map[string]string{}, root}
	for _, v := range environ {
		name, text, _ := strings.Cut(v, "=")
		e.Variables[name] = text
	}
	return e
}

// Path returns the place of a fixed path of the images.
func (e Environment) Path(parts ...string) string {
	return filepath.Join(e.root, filepath.Join(parts...))
}

// FirstFile returns the first of the paths that exists, or "".
func FirstFile(paths ...string) string {
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// notProperties has the variables KAFKA_* that Apache Kafka's image uses for other purposes.
var notProperties = []string{"KAFKA_VERSION", "KAFKA_HEAP_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "KAFKA_JMX_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS",
	"KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS", "KAFKA_TOOLS_LOG4J_LOGLEVEL", "KAFKA_JMX_HOSTNAME", "KAFKA_JMX_PORT"}

// Variable is a variable that gives a setting its value.
type Variable struct{ Name, Setting string }

// Settings returns the settings in the variables, from the weakest to the strongest. The names
// follow the rules of Apache Kafka's image: KAFKA_AB_C is ab.c, KAFKA_AB__C is ab_c, and
// KAFKA_AB___C is ab-c. Bitnami's image has the prefix KAFKA_CFG_.
func (e Environment) Settings() []Variable {
	var plain, prefixed, aliases []Variable
	bitnami := e.IsBitnami()
	for _, name := range slices.Sorted(maps.Keys(e.Variables)) {
		rest, ok := strings.CutPrefix(name, "KAFKA_")
		if !ok || rest == "" || slices.Contains(notProperties, name) || OfKubernetes(rest, e.Variables[name]) ||
			isSecretVariable(name) || isBitnamiVariable(name) {
			continue
		}
		rest, hasPrefix := strings.CutPrefix(rest, "CFG_")
		v := Variable{Name: name, Setting: keyOf(rest)}
		switch {
		case hasPrefix:
			v.Setting = bitnamiListenerNames.Replace(v.Setting)
			prefixed = append(prefixed, v)
		case bitnami && bitnamiOldNames[name] != "":
			v.Setting = bitnamiOldNames[name]
			aliases = append(aliases, v)
		case bitnami && slices.Contains(bitnamiAliases, v.Setting):
			aliases = append(aliases, v)
		default:
			plain = append(plain, v)
		}
	}
	return slices.Concat(plain, prefixed, aliases)
}

// keyOf returns the name of the setting for a variable without its prefix.
func keyOf(name string) string {
	key := strings.ReplaceAll(strings.ToLower(name), "_", ".")
	return strings.ReplaceAll(strings.ReplaceAll(key, "...", "-"), "..", "_")
}

// serviceLink matches the variables that Kubernetes sets in every pod for each service whose name
// begins with kafka, such as KAFKA_SERVICE_HOST and KAFKA_UI_PORT_8080_TCP_ADDR.
var serviceLink = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(SERVICE_|PORT_)|_SERVICE_(HOST$|PORT)|_PORT_[0-9]+_(TCP|UDP)`)
})

// OfKubernetes reports whether Kubernetes has set the variable. The name is without KAFKA_.
func OfKubernetes(name, text string) bool {
	return serviceLink().MatchString(name) || strings.HasPrefix(text, "tcp://")
}

// SecretsDir is the place of stores and passwords in the images of Apache Kafka and Confluent.
const SecretsDir = "/etc/kafka/secrets"

// SecretVariables each name a file in SecretsDir. The setting gets the path of a store, or the
// password in the file.
var SecretVariables = []Variable{
	{"KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"},
	{"KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"},
	{"KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"},
	{"KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"},
	{"KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"},
}

func isSecretVariable(name string) bool {
	return slices.ContainsFunc(SecretVariables, func(v Variable) bool { return v.Name == name })
}
