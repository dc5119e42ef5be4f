package config

import (
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config/images"
)

// readSecrets applies images.SecretVariables. The images read them only if the name of an
// advertised listener ends in SSL, and then they replace other values. With other names they fill
// the gaps here.
func (l *loader) readSecrets() {
	replaces := strings.Contains(l.set["advertised.listeners"].text, "SSL://")
	for _, v := range images.SecretVariables {
		name := strings.TrimSpace(l.env.Variables[v.Name])
		if name == "" {
			continue
		}
		path := l.env.Path(images.SecretsDir, name)
		if other := l.set[v.Setting]; other.source == StaticBroker && (!replaces || other.where == "-o" || images.FirstFile(path) == "") {
			l.ignore(v.Name, "another value of the setting applies")
			continue
		}
		if images.FirstFile(path) == "" { // the name is not shown, because users also write the password there
			l.failAt(v.Name, "%s has no file of this name; mount it there", images.SecretsDir)
			continue
		}
		if strings.HasSuffix(v.Setting, ".location") {
			l.put(v.Setting, path, v.Name)
			continue
		}
		password, err := textfile.Read(path)
		if err != nil {
			l.failAt(v.Name, "%v", err)
			continue
		}
		if password = strings.TrimRight(password, "\n"); textfile.HasOuterBlanks(password) {
			l.warn("%s: the password in %s begins or ends with a blank, which is dropped, as in Kafka", v.Name, path)
		}
		if password, err = variableValue(v.Name, password); err != nil {
			l.errs = append(l.errs, err)
			continue
		}
		l.put(v.Setting, password, v.Name)
	}
}
