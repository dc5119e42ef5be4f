package config

import (
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/security/sasl"
)

// Kafka's scripts pass a JAAS file to Java as a system property:
//
//	KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/jaas.conf
//
// The server and the commands read the same variable. As in Kafka, sasl.jaas.config comes first.
const jaasProperty = "java.security.auth.login.config"

// javaOptions has the variables with options for Java. Later ones are stronger.
var javaOptions = []string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_HEAP_OPTS", "KAFKA_JMX_OPTS", "KAFKA_OPTS", "EXTRA_ARGS"}

// javaProperties returns the system properties that the environment sets with -D.
func (e environment) javaProperties() map[string]string {
	set := map[string]string{}
	for _, name := range javaOptions {
		for option := range strings.FieldsSeq(e.Variables[name]) {
			if rest, ok := strings.CutPrefix(strings.Trim(option, `"'`), "-D"); ok {
				key, text, _ := strings.Cut(rest, "=")
				set[key] = strings.Trim(text, `"'`)
			}
		}
	}
	return set
}

// jaasPath returns the path of the JAAS file, or "". Java also accepts a second = and a file URL.
func (e environment) jaasPath() string {
	path := strings.TrimPrefix(e.javaProperties()[jaasProperty], "=")
	if rest, ok := strings.CutPrefix(path, "file:"); ok {
		return strings.TrimPrefix(rest, "//")
	}
	return path
}

// systemProperty is a reference such as ${name} in a value of a JAAS file.
var systemProperty = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\$\{[^}]+\}`)
})

// jaasLogin returns the login module that choose takes from a JAAS file. Errors name the file.
func (e environment) jaasLogin(path string, choose func(sasl.JAASFile) (*sasl.JAAS, error)) (*sasl.JAAS, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	file, err := sasl.ParseJAASFile(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	login, err := choose(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	properties := e.javaProperties()
	for i, o := range login.Options {
		login.Options[i].Value = sasl.Secret(systemProperty().ReplaceAllStringFunc(string(o.Value), func(reference string) string {
			text, ok := properties[reference[2:len(reference)-1]]
			if !ok {
				err = fmt.Errorf("%s: a value refers to a system property with ${...}, but KAFKA_OPTS does not set it with -D", path)
			}
			return text
		}))
	}
	return login, err
}

// readJAASFile takes the JAAS lines that the settings lack from the file. A listener uses the section
// name.KafkaServer, or else KafkaServer. Only the errors of PLAIN stop the start, those of GSSAPI
// if the listener has no other mechanism, and those of the login between nodes.
func (l *loader) readJAASFile(path string) {
	if path == "" {
		return
	}
	st := l.preview()
	for _, one := range st.withLogins() {
		for _, m := range st.mechanismsOf(one) {
			scope := st.scope(one.Name).Mechanism(m)
			if scope.Prefixed(jaasLine) {
				continue
			}
			login, err := l.env.jaasLogin(path, func(f sasl.JAASFile) (*sasl.JAAS, error) {
				return f.Login(m, strings.ToLower(one.Name)+".KafkaServer", "KafkaServer")
			})
			switch {
			case err == nil:
				l.set[scope.key(jaasLine)] = value{login.Line(), path, Default}
			case one == st.controller && m != st.mechanismsOf(one)[0]: // SASL warns of it
			case m == sasl.Plain, one == st.controller && m != sasl.OAuthBearer, m == sasl.GSSAPI && len(st.mechanismsOf(one)) == 1:
				l.errs = append(l.errs, fmt.Errorf("%s: listener %s: %w", jaasProperty, one.Name, err))
			}
		}
	}
}

// mechanismsOf returns the mechanisms of a listener with SASL, in upper case.
func (st *state) mechanismsOf(one Listener) []string {
	if one == st.controller {
		return st.scope(one.Name).controllerMechanisms()
	}
	return splitList(strings.ToUpper(st.scope(one.Name).String(mechanisms)))
}

// warnOfOuterBlanks names the users of PLAIN whose password was probably copied with a blank.
func (l *loader) warnOfOuterBlanks(st *state) {
	for _, one := range st.withLogins() {
		line, _ := st.scope(one.Name).Mechanism(sasl.Plain).login(sasl.Plain) // finish reports a mistake
		if line == nil {
			continue
		}
		for _, o := range line.Options {
			if name, ok := strings.CutPrefix(o.Name, "user_"); ok && textfile.HasOuterBlanks(string(o.Value)) {
				l.warn("%s: the password of %s begins or ends with a blank, which counts as a part of it", one.Name, printable(name))
			}
		}
	}
}
