package config

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/config/images"
)

// environment has the variables of the process, and the files of its container.
type environment struct{ images.Environment }

func newEnvironment(root string, environ []string) environment {
	return environment{images.NewEnvironment(root, environ)}
}

// properties returns the settings in the variables, from the weakest to the strongest.
func (e environment) properties() (list []setText) {
	for _, v := range e.Settings() {
		text, mistake := variableValue(v.Name, e.Variables[v.Name])
		list = append(list, setText{key: v.Setting, text: text, where: v.Name, variable: true, mistake: mistake})
	}
	return list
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

// addVariables appends the settings in the variables of a container.
func (l *loader) addVariables(list []setText) []setText {
	seen := map[string]setText{}
	for _, v := range l.env.properties() {
		if s, _ := brokerSetting(v.key); s != nil && s.Type != String && s.Type != List && s.Type != Class && s.Type != Password &&
			v.text == "" && v.mistake == nil && strings.HasPrefix(v.where, images.BitnamiPrefix) {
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
