package kafkatools

import (
	"fmt"
	"strconv"
	"strings"
)

// usageError is a mistake in the flags. Kafka prints it on stderr, followed by the usage.
type usageError string

func (e usageError) Error() string { return string(e) }

// arguments is a parsed command line.
type arguments struct {
	values map[string][]string // values by the name of the flag; "" for each use of a flag without a value
	words  []string            // arguments that belong to no flag
}

// commonFlags exist in all programs.
var commonFlags = map[string]bool{"bootstrap-server": true, "command-config": true, "help": false, "version": false}

// parse reads a command line as Kafka's library, JOpt Simple, does. A flag has one dash or two. Its
// value follows an equals sign, or is the next argument even if that begins with a dash.
func (p *program) parse(args []string) (*arguments, error) {
	a := &arguments{values: map[string][]string{}}
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			a.words = append(a.words, args[i+1:]...)
			break
		}
		name, isFlag := strings.CutPrefix(args[i], "-")
		if !isFlag || name == "" {
			a.words = append(a.words, args[i])
			continue
		}
		name, value, hasValue := strings.Cut(strings.TrimPrefix(name, "-"), "=")
		takesValue, known := p.flags[name]
		if !known {
			takesValue, known = commonFlags[name]
		}
		switch {
		case !known && p.hints[name] != "":
			return nil, usageError(name + " is not a recognized option; " + p.hints[name])
		case !known:
			return nil, usageError(name + " is not a recognized option")
		case takesValue && !hasValue && i+1 == len(args):
			return nil, usageError("Option " + name + " requires an argument")
		case takesValue && !hasValue:
			i++
			value = args[i]
		}
		a.values[name] = append(a.values[name], value)
		if takesValue && name != "config" && len(a.values[name]) > 1 {
			return nil, kafkaError("Found multiple arguments for option %s, but you asked for only one", name)
		}
	}
	return a, nil
}

func (a *arguments) has(flag string) bool { return a.values[flag] != nil }

// value returns the value of a flag, or "".
func (a *arguments) value(flag string) string {
	if !a.has(flag) {
		return ""
	}
	return a.values[flag][0]
}

// number returns the value of a flag, or -1 without the flag.
func (a *arguments) number(flag string) (int32, error) {
	if !a.has(flag) {
		return -1, nil
	}
	n, err := strconv.ParseInt(a.value(flag), 10, 32)
	if err != nil {
		return 0, kafkaError("Cannot parse argument '%s' of option %s", a.value(flag), flag)
	}
	return int32(n), nil
}

// exclude returns an error if a flag is used together with one of the others.
func (a *arguments) exclude(flag string, others ...string) error {
	for _, other := range others {
		if a.has(flag) && a.has(other) {
			return usageError(fmt.Sprintf(`Option "[%s]" can't be used with option "[%s]"`, flag, other))
		}
	}
	return nil
}

// wordedError has the words of Kafka, which scripts look for. They do not follow Go's conventions.
type wordedError string

func (e wordedError) Error() string { return string(e) }

func kafkaError(format string, args ...any) error { return wordedError(fmt.Sprintf(format, args...)) }
