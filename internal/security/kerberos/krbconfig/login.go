// Package krbconfig has the settings of Kerberos: principals, the options of Java's Krb5LoginModule,
// and the rules that make the name of a user from a principal. It reads no file.
package krbconfig

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/security/sasl"
)

// Environment has what variables and Java's system properties say about Kerberos.
type Environment struct {
	Files       string // paths of krb5.conf, separated by colons; one of them must exist
	DefaultFile string // path that is read if Files is empty; the file may be missing
	Cache       string // KRB5CCNAME
	Realm       string // replaces the default realm of krb5.conf
	KDCs        string // KDCs of the default realm, in the syntax of java.security.krb5.kdc
}

// Login says as which principal a node or a command authenticates, and with which files.
type Login struct {
	// Principal may lack the realm. The zero value stands for the principal of the ticket cache,
	// or for the first one of the keytab.
	Principal Principal
	Keytab    string // path; empty: none
	// UseCache asks for the ticket that kinit has stored. A usable ticket comes before the keytab.
	UseCache    bool
	Cache       string // empty: the default cache
	Service     string // first name in the principals of the brokers; empty: kafka
	Environment Environment
	// MinRelogin is the least time for which a valid ticket-granting ticket from the keytab is kept.
	MinRelogin time.Duration
}

// harmlessOptions of Krb5LoginModule say how Java handles its credentials, and change nothing here.
var harmlessOptions = []string{"storeKey", "doNotPrompt", "debug", "refreshKrb5Config", "renewTGT", "renewTicket", "isInitiator", "client",
	"useFirstPass", "tryFirstPass", "storePass", "clearPass"}

// LoginOf reads the options of Krb5LoginModule. service is the value of sasl.kerberos.service.name.
func LoginOf(line *sasl.JAAS, service string, env Environment) (l Login, warnings []string, err error) {
	isTrue := func(option string) bool { return strings.EqualFold(string(line.Get(option)), "true") }
	l = Login{UseCache: isTrue("useTicketCache"), Service: service, Environment: env}
	for _, o := range line.Options {
		switch o.Name {
		case "useKeyTab", "keyTab", "useTicketCache", "ticketCache", "principal", "serviceName":
		default:
			if !slices.Contains(harmlessOptions, o.Name) {
				warnings = append(warnings, fmt.Sprintf("the option %q of Krb5LoginModule is unknown and has no effect", o.Name))
			}
		}
	}
	switch keytab := string(line.Get("keyTab")); {
	case isTrue("useKeyTab") && keytab == "":
		return l, nil, errors.New(`useKeyTab=true needs the option keyTab="FILE"`)
	case isTrue("useKeyTab"):
		l.Keytab = strings.TrimPrefix(strings.TrimPrefix(keytab, "FILE:"), "file:")
	case !l.UseCache:
		return l, nil, errors.New("the login module needs useKeyTab=true or useTicketCache=true, because Kerberos passwords are not supported")
	case keytab != "":
		warnings = append(warnings, "the option keyTab has no effect without useKeyTab=true")
	}
	if l.Cache = string(line.Get("ticketCache")); l.Cache != "" && !l.UseCache {
		warnings = append(warnings, "the option ticketCache has no effect without useTicketCache=true")
	}
	if name := string(line.Get("serviceName")); name != "" {
		if service != "" && service != name {
			return l, nil, fmt.Errorf("the option serviceName is %q, but sasl.kerberos.service.name is %q; remove one of them", name, service)
		}
		l.Service = name
	}
	switch principal := string(line.Get("principal")); principal {
	case "":
	case "*":
		return l, nil, errors.New(`principal="*" is not supported, as in Kafka; name one principal of the keytab`)
	default:
		l.Principal, err = ParsePrincipal(principal)
	}
	return l, warnings, err
}
