package sasl

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// JAASFile has the login modules of a JAAS file by the name of their section. Java reads such a file
// if the property java.security.auth.login.config names it:
//
//	KafkaServer {
//	    org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";
//	};
type JAASFile map[string][]*JAAS

// ParseJAASFile parses a JAAS file. Errors name the line and never show a value.
func ParseJAASFile(text string) (JAASFile, error) {
	file, t := JAASFile{}, &tokens{text: text}
	for {
		more, err := file.parseSection(t)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", 1+strings.Count(text[:t.at], "\n"), err)
		}
		if !more {
			return file, nil
		}
	}
}

// parseSection adds the next section. more is false at the end of the text.
func (f JAASFile) parseSection(t *tokens) (more bool, err error) {
	name, err := t.next()
	if err != nil || name.kind == endToken {
		return false, err
	}
	if name == (token{markToken, ";"}) { // follows the previous section
		return true, nil
	}
	brace, err := t.next()
	if err != nil {
		return false, err
	}
	if name.kind == markToken || brace != (token{markToken, "{"}) {
		return false, errors.New("expected the start of a section, such as KafkaServer {")
	}
	if _, twice := f[name.text]; twice {
		return false, fmt.Errorf("the section %s occurs twice", shown(name))
	}
	f[name.text] = nil
	for start, empty := t.at, true; ; {
		next, err := t.next()
		switch {
		case err != nil:
			return false, err
		case next.kind == endToken:
			return false, fmt.Errorf("the section %s does not end with };", shown(name))
		case next == token{markToken, "}"} && empty:
			return true, nil
		case next == token{markToken, "}"}:
			return false, errors.New("a semicolon is missing after the last option of the login module")
		case next == token{markToken, ";"}:
			module, err := ParseJAAS(t.text[start:t.at])
			if err != nil {
				return false, err
			}
			f[name.text] = append(f[name.text], module)
			start, empty = t.at, true
		default:
			empty = false
		}
	}
}

// Login returns the login module for a mechanism from the first of the sections that the file has.
// If the section has several such modules, their options are joined, and the first module wins.
func (f JAASFile) Login(mechanism string, sections ...string) (*JAAS, error) {
	for _, name := range sections {
		modules, ok := f[name]
		if !ok {
			continue
		}
		var found *JAAS
		why := errors.New("it has no login module")
		for _, module := range slices.Backward(modules) {
			if why = module.Check(mechanism); why != nil {
				continue
			}
			if found == nil {
				found = &JAAS{Module: module.Module}
			}
			found.Options = append(found.Options, module.Options...)
		}
		if found == nil {
			return nil, fmt.Errorf("section %s: %w", name, why)
		}
		return found, nil
	}
	return nil, fmt.Errorf("it has no section %s", strings.Join(sections, " or "))
}

// ClientLogin is Login for the section KafkaClient. If no module belongs to the mechanism, the first
// one that passes CheckClient counts.
func (f JAASFile) ClientLogin(mechanism string) (*JAAS, error) {
	const section = "KafkaClient"
	login, err := f.Login(mechanism, section)
	if err == nil {
		return login, nil
	}
	for _, module := range f[section] {
		if module.CheckClient(mechanism) == nil {
			return &JAAS{Module: module.Module, Options: slices.Clone(module.Options)}, nil
		}
	}
	return nil, err
}

// PlainLogin returns a login module for PLAIN with these options.
func PlainLogin(options ...Option) *JAAS {
	return &JAAS{Module: "org.apache.kafka.common.security.plain.PlainLoginModule", Options: options}
}

// Line returns the text from which ParseJAAS makes the same module. It contains the passwords.
func (l *JAAS) Line() string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)
	var line strings.Builder
	line.WriteString(l.Module + " required")
	for _, o := range l.Options {
		line.WriteString(` "` + escape.Replace(o.Name) + `"="` + escape.Replace(string(o.Value)) + `"`)
	}
	return line.String() + ";"
}
