package config

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/security/sasl"
)

// Kerberos has the settings of GSSAPI on one listener. This package reads none of their files.
type Kerberos struct {
	Login    krbconfig.Login // the login has a keytab, a principal and a service
	Rules    krbconfig.Rules
	Warnings []string
}

const (
	serviceName    = "sasl.kerberos.service.name"
	minRelogin     = "sasl.kerberos.min.time.before.relogin"
	principalRules = "sasl.kerberos.principal.to.local.rules"
)

// Kerberos returns the settings of GSSAPI, whether or not the listener has this mechanism.
func (s Scope) Kerberos() (*Kerberos, error) {
	own := s.Mechanism(sasl.GSSAPI)
	line, err := own.login(sasl.GSSAPI)
	if err != nil {
		return nil, err
	}
	if line == nil {
		return nil, wrong(own.key(jaasLine), "GSSAPI (Kerberos), Kafka's default, needs the keytab of this node; write: %s or set %s to some of %s",
			sasl.Example(sasl.GSSAPI), mechanisms, strings.Join(slices.DeleteFunc(slices.Clone(sasl.Mechanisms), isGSSAPI), ", "))
	}
	k := new(Kerberos)
	if k.Login, k.Warnings, err = krbconfig.LoginOf(line, own.String(serviceName), s.state.kerberos); err != nil {
		return nil, wrong(own.key(jaasLine), "%v", err)
	}
	if k.Login.Keytab == "" || k.Login.Principal.IsZero() {
		return nil, wrong(own.key(jaasLine), "a listener needs the options useKeyTab, keyTab and principal; write: %s", sasl.Example(sasl.GSSAPI))
	}
	k.Login.MinRelogin = own.Duration(minRelogin)
	switch first := k.Login.Principal.Names[0]; k.Login.Service {
	case first:
	case "":
		k.Login.Service = first
	default:
		k.Warnings = append(k.Warnings, fmt.Sprintf("%s is %q, but the principal of the listener is %s; clients need %s=%s",
			serviceName, k.Login.Service, k.Login.Principal, serviceName, first))
	}
	if k.Rules, err = krbconfig.ParseRules(own.List(principalRules)); err != nil {
		if own.Prefixed(principalRules) {
			return nil, wrong(s.key(principalRules), "%v", err)
		}
		return nil, wrong(principalRules, "%v", err)
	}
	return k, nil
}

func isGSSAPI(mechanism string) bool { return mechanism == sasl.GSSAPI }

// gssapi reads the settings of GSSAPI. Many files list it beside the mechanisms that they use,
// because it is Kafka's default. So a mistake only removes it from such a listener.
func (set *SASL) gssapi(s Scope) (err error) {
	if !slices.Contains(set.Mechanisms, sasl.GSSAPI) {
		return nil
	}
	switch set.Kerberos, err = s.Kerberos(); {
	case err == nil:
		set.Warnings = append(set.Warnings, set.Kerberos.Warnings...)
	case len(set.Mechanisms) == 1:
		return err
	default:
		set.Mechanisms = slices.DeleteFunc(set.Mechanisms, isGSSAPI)
		set.Warnings = append(set.Warnings, "clients cannot use GSSAPI: "+err.Error())
	}
	return nil
}

// enablesKerberos reports whether the settings ask for GSSAPI on a listener.
func (st *state) enablesKerberos(l Listener) bool {
	return l.SASL() && slices.Contains(st.mechanismsOf(l), sasl.GSSAPI)
}

// newKerberosMistake returns the mistake that a change at run time adds to the settings of GSSAPI.
func newKerberosMistake(was, is *state, l Listener) error {
	if !is.enablesKerberos(l) {
		return nil
	}
	_, err := is.scope(l.Name).Kerberos()
	if _, old := was.scope(l.Name).Kerberos(); err != nil && old != nil && was.enablesKerberos(l) && old.Error() == err.Error() {
		return nil
	}
	return err
}

// kerberos returns where the files of Kerberos are. As in Java, a system property comes before the
// variable of MIT's library. A program that runs a node by itself has only that variable, so the
// krb5.conf of the machine does not change the result of its tests.
func (e environment) kerberos() krbconfig.Environment {
	if e.Variables == nil {
		return krbconfig.Environment{Files: os.Getenv("KRB5_CONFIG")}
	}
	properties := e.javaProperties()
	k := krbconfig.Environment{Files: e.Variables["KRB5_CONFIG"], DefaultFile: e.Path("/", "etc", "krb5.conf"), Cache: e.Variables["KRB5CCNAME"],
		Realm: properties["java.security.krb5.realm"], KDCs: properties["java.security.krb5.kdc"]}
	if path := properties["java.security.krb5.conf"]; path != "" {
		k.Files = path
	}
	return k
}

// ClientKerberos returns where the files of Kerberos are for a command.
func ClientKerberos() krbconfig.Environment { return newEnvironment("", os.Environ()).kerberos() }
