package sasl

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
)

// NewUser is a user with a password, or with a salted password that was derived from it.
type NewUser struct {
	Name       string
	Mechanism  Scram
	Iterations int
	Salt       []byte
	Salted     Secret // bytes of the salted password
	// HasOuterBlanks says that the password begins or ends with white space.
	HasOuterBlanks bool
}

// ParseUsers reads the first users of a cluster, one in each line. A line has the form alice:password,
// or that of kafka-storage format --add-scram:
//
//	SCRAM-SHA-256=[name=alice,password=secret]
//	SCRAM-SHA-512=[name=alice,iterations=8192,salt="BASE64",saltedpassword="BASE64"]
//
// The first form gives the user both mechanisms. Empty lines and lines that begin with # do not count.
// Errors name the line and never show its text.
func ParseUsers(text string) ([]NewUser, error) {
	var users []NewUser
	seen := map[string]bool{}
	number := 0
	for line := range strings.Lines(textfile.Decode(text)) {
		number++
		line = strings.TrimSuffix(line, "\n")
		if trimmed := strings.TrimSpace(line); trimmed == "" || trimmed[0] == '#' {
			continue
		}
		found, err := parseUser(line)
		for _, u := range found {
			if key := u.Name + " " + u.Mechanism.String(); seen[key] {
				err = fmt.Errorf("the user occurs twice with %s", u.Mechanism)
			} else {
				seen[key] = true
			}
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		users = append(users, found...)
	}
	if len(users) == 0 {
		return nil, fmt.Errorf("there is no user; write a line such as alice:password")
	}
	return users, nil
}

func parseUser(line string) ([]NewUser, error) {
	kind, rest, ok := strings.Cut(strings.TrimSpace(line), "=[")
	if m, known := ScramOf(strings.ToUpper(strings.TrimSpace(kind))); ok && known {
		body, closed := strings.CutSuffix(rest, "]")
		if !closed {
			return nil, fmt.Errorf("the line does not end with ]")
		}
		u, err := parseAddScram(m, body)
		return []NewUser{u}, err
	}
	name, password, ok := strings.Cut(line, ":")
	if name = strings.TrimSpace(name); !ok || name == "" || password == "" {
		return nil, fmt.Errorf("expected alice:password, or SCRAM-SHA-512=[name=alice,password=...]")
	}
	return WithBothMechanisms(name, Secret(password)), nil
}

// WithBothMechanisms returns a user for SCRAM-SHA-256 and for SCRAM-SHA-512.
func WithBothMechanisms(name string, password Secret) (both []NewUser) {
	for _, m := range []Scram{SHA256, SHA512} {
		both = append(both, newUser(m, name, password, DefaultIterations, NewSalt()))
	}
	return both
}

func newUser(m Scram, name string, password Secret, iterations int, salt []byte) NewUser {
	return NewUser{name, m, iterations, salt, Secret(m.Salted(password, salt, iterations)), textfile.HasOuterBlanks(string(password))}
}

// parseAddScram reads the text between the brackets.
func parseAddScram(m Scram, body string) (NewUser, error) {
	set := map[string]string{}
	for pair := range strings.SplitSeq(body, ",") {
		key, value, ok := strings.Cut(pair, "=")
		if key = strings.TrimSpace(key); !ok || set[key] != "" {
			return NewUser{}, fmt.Errorf("expected pairs such as name=alice, separated by commas, each once")
		}
		if value = strings.TrimSpace(value); len(value) > 1 && value[0] == '"' && value[len(value)-1] == '"' {
			value = value[1 : len(value)-1]
		}
		set[key] = value
	}
	take := func(key string) string { value := set[key]; delete(set, key); return value }
	name := take("name")
	password := take("password")
	salted := take("saltedpassword")
	iterations, salt := DefaultIterations, NewSalt()
	var err error
	if text := take("iterations"); text != "" {
		iterations, err = strconv.Atoi(text)
	}
	if err != nil || iterations < MinIterations || iterations > MaxIterations {
		return NewUser{}, fmt.Errorf("iterations must be a number from %d to %d", MinIterations, MaxIterations)
	}
	given := false
	if text := take("salt"); text != "" {
		if salt, err = base64.StdEncoding.DecodeString(text); err != nil {
			return NewUser{}, fmt.Errorf("salt is not base64")
		}
		given = true
	}
	switch {
	case len(set) > 0:
		return NewUser{}, fmt.Errorf("unknown key; allowed are name, password, iterations, salt and saltedpassword")
	case name == "":
		return NewUser{}, fmt.Errorf("name is missing")
	case (password == "") == (salted == ""):
		return NewUser{}, fmt.Errorf("one of password and saltedpassword is needed")
	case password != "":
		return newUser(m, name, Secret(password), iterations, salt), nil
	case !given:
		return NewUser{}, fmt.Errorf("saltedpassword needs salt")
	}
	b, err := base64.StdEncoding.DecodeString(salted)
	if err != nil || len(b) != m.Size() {
		return NewUser{}, fmt.Errorf("saltedpassword is not %d bytes in base64", m.Size())
	}
	return NewUser{name, m, iterations, salt, Secret(b), false}, nil
}
