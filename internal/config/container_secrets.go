package config

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
)

// secretsDir is the place of stores and passwords in the images of Apache Kafka and Confluent.
const secretsDir = "/etc/kafka/secrets"

// secretVariable is a variable that names a file in secretsDir. The setting gets the path of a store,
// or the password in the file.
type secretVariable struct{ name, setting string }

var secretVariables = []secretVariable{
	{"KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"},
	{"KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"},
	{"KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"},
	{"KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"},
	{"KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"},
}

func isSecretVariable(name string) bool {
	return slices.ContainsFunc(secretVariables, func(v secretVariable) bool { return v.name == name })
}

// readSecrets applies the secretVariables. The images read them only if the name of an advertised
// listener ends in SSL, and then they replace other values. With other names they fill the gaps here.
func (l *loader) readSecrets() {
	replaces := strings.Contains(l.set["advertised.listeners"].text, "SSL://")
	for _, v := range secretVariables {
		name := strings.TrimSpace(l.env.variables[v.name])
		if name == "" {
			continue
		}
		path := l.env.path(secretsDir, name)
		if other := l.set[v.setting]; other.source == StaticBroker && (!replaces || other.where == "-o" || firstFile(path) == "") {
			l.ignore(v.name, "another value of the setting applies")
			continue
		}
		if firstFile(path) == "" { // the name is not shown, because users also write the password there
			l.failAt(v.name, "%s has no file of this name; mount it there", secretsDir)
			continue
		}
		if strings.HasSuffix(v.setting, ".location") {
			l.put(v.setting, path, v.name)
			continue
		}
		password, err := textfile.Read(path)
		if err != nil {
			l.failAt(v.name, "%v", err)
			continue
		}
		if password = strings.TrimRight(password, "\n"); textfile.HasOuterBlanks(password) {
			l.warn("%s: the password in %s begins or ends with a blank, which is dropped, as in Kafka", v.name, path)
		}
		if password, err = variableValue(v.name, password); err != nil {
			l.errs = append(l.errs, err)
			continue
		}
		l.put(v.setting, password, v.name)
	}
}
