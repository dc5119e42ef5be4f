package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// environment has the variables of the process, and the files of its container.
type environment struct {
	variables map[string]string
	root      string // comes before the fixed paths of the images; "" except in tests
}

func newEnvironment(root string, environ []string) environment {
	e := environment{map[string]string{}, root}
	for _, v := range environ {
		name, text, _ := strings.Cut(v, "=")
		e.variables[name] = text
	}
	return e
}

// path returns the place of a fixed path of the images.
func (e environment) path(parts ...string) string {
	return filepath.Join(e.root, filepath.Join(parts...))
}

// firstFile returns the first of the paths that exists, or "".
func firstFile(paths ...string) string {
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

// properties returns the settings in the variables, from the weakest to the strongest. The names
// follow the rules of Apache Kafka's image: KAFKA_AB_C is ab.c, KAFKA_AB__C is ab_c, and
// KAFKA_AB___C is ab-c. Bitnami's image has the prefix KAFKA_CFG_.
func (e environment) properties() []setText {
	var plain, prefixed, aliases []setText
	bitnami := e.isBitnami()
	for _, name := range slices.Sorted(maps.Keys(e.variables)) {
		rest, ok := strings.CutPrefix(name, "KAFKA_")
		if !ok || rest == "" || slices.Contains(notProperties, name) || ofKubernetes(rest, e.variables[name]) ||
			isSecretVariable(name) || isBitnamiVariable(name) {
			continue
		}
		rest, hasPrefix := strings.CutPrefix(rest, "CFG_")
		v := setText{key: keyOf(rest), where: name, variable: true}
		v.text, v.mistake = variableValue(name, e.variables[name])
		switch {
		case hasPrefix:
			v.key = bitnamiListenerNames.Replace(v.key)
			prefixed = append(prefixed, v)
		case bitnami && bitnamiOldNames[name] != "":
			v.key = bitnamiOldNames[name]
			aliases = append(aliases, v)
		case bitnami && slices.Contains(bitnamiAliases, v.key):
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

// variableValue returns the value of a variable as Kafka sees it. The images write each variable into
// a properties file, so a backslash begins an escape or continues a line. Other line ends stay in
// the value, which is then usually PEM text.
func variableValue(name, raw string) (string, error) {
	var joined strings.Builder
	continued := false
	for line := range strings.Lines(strings.ReplaceAll(raw, "\r\n", "\n")) {
		if continued {
			line = strings.TrimLeft(line, " \t\f")
		}
		content := strings.TrimSuffix(line, "\n")
		if continued = endsInBackslash(content); continued {
			line = content[:len(content)-1]
		}
		joined.WriteString(line)
	}
	text, err := unescape(joined.String())
	if err != nil { // the error has a part of the value, which may be a password
		return "", fmt.Errorf(`%s: \u must be followed by four hexadecimal digits; write \\ for a backslash`, printable(name))
	}
	return text, nil
}

// serviceLink matches the variables that Kubernetes sets in every pod for each service whose name
// begins with kafka, such as KAFKA_SERVICE_HOST and KAFKA_UI_PORT_8080_TCP_ADDR.
var serviceLink = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(SERVICE_|PORT_)|_SERVICE_(HOST$|PORT)|_PORT_[0-9]+_(TCP|UDP)`)
})

// ofKubernetes reports whether Kubernetes has set the variable. The name is without KAFKA_.
func ofKubernetes(name, text string) bool {
	return serviceLink().MatchString(name) || strings.HasPrefix(text, "tcp://")
}

// addVariables appends the settings in the variables of a container.
func (l *loader) addVariables(list []setText) []setText {
	seen := map[string]setText{}
	for _, v := range l.env.properties() {
		if s, _ := brokerSetting(v.key); s != nil && s.Type != String && s.Type != List && s.Type != Class && s.Type != Password &&
			v.text == "" && v.mistake == nil && strings.HasPrefix(v.where, bitnamiPrefix) {
			// Compose turns a variable that is not defined into an empty one.
			l.warn("%s is empty, so %s keeps its value", printable(v.where), v.key)
			continue
		}
		if before, twice := seen[v.key]; twice && before.text != v.text {
			l.warn("%s and %s both set %s; %[2]s applies", printable(before.where), printable(v.where), printable(v.key))
		}
		seen[v.key] = v
		list = append(list, v)
	}
	return list
}
