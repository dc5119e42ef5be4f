package config

import (
	"fmt"
	"strings"
	"testing"
)

const (
	krb5Module    = "com.sun.security.auth.module.Krb5LoginModule required "
	krb5Options   = `useKeyTab=true storeKey=true keyTab="/k.keytab" principal="kafka/b1@A"`
	krb5Line      = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config"
	kerberosStart = "listeners=SASL_PLAINTEXT://127.0.0.1:9092\n"
)

// describeKerberos returns mechanisms, principal, keytab, service and krb5.conf of a listener.
func describeKerberos(t *testing.T, c *Config, listener string) string {
	set, err := ScopeOf(c, listener).SASL()
	if err != nil {
		t.Fatal(err)
	}
	if set.Kerberos == nil {
		return fmt.Sprint(set.Mechanisms)
	}
	l := set.Kerberos.Login
	return strings.TrimSpace(fmt.Sprint(set.Mechanisms, " ", l.Principal, " ", l.Keytab, " ", l.Service, " ", l.Environment.Files))
}

func TestKerberosSettings(t *testing.T) {
	t.Setenv("KRB5_CONFIG", "")
	const line, both = krb5Line + "=" + krb5Module, "\nsasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512"
	for _, c := range []struct{ lines, want, warned, refused string }{
		{lines: line + krb5Options + ";", want: "[GSSAPI] kafka/b1@A /k.keytab kafka"},
		{lines: line + krb5Options + " serviceName=kafka debug=true;\nsasl.kerberos.service.name=kafka" + both, want: "[GSSAPI SCRAM-SHA-512] kafka/b1@A /k.keytab kafka"},
		{lines: line + krb5Options + ";\nsasl.kerberos.service.name=other", want: "[GSSAPI] kafka/b1@A /k.keytab other", warned: "clients need sasl.kerberos.service.name=kafka"},
		{lines: line + krb5Options + " keytab=x;", want: "[GSSAPI] kafka/b1@A /k.keytab kafka", warned: `"keytab" of Krb5LoginModule is unknown`},
		{lines: line + krb5Options + ";\nsasl.kerberos.kinit.cmd=/bin/k", want: "[GSSAPI] kafka/b1@A /k.keytab kafka", warned: "sasl.kerberos.kinit.cmd"},
		{lines: both, want: "[SCRAM-SHA-512]", warned: "clients cannot use GSSAPI"},
		{lines: line + "useTicketCache=true;" + both, want: "[SCRAM-SHA-512]", warned: "a listener needs the options useKeyTab, keyTab and principal"},
		{lines: "sasl.enabled.mechanisms=SCRAM-SHA-512\nsasl.kerberos.service.name=kafka", want: "[SCRAM-SHA-512]", warned: "no listener has the mechanism GSSAPI"},
		{refused: "needs the keytab of this node"},
		{lines: line + `keyTab="/k" principal="a";`, refused: "needs useKeyTab=true or useTicketCache=true"},
		{lines: line + `useKeyTab=true keyTab="/k";`, refused: "a listener needs the options"},
		{lines: line + `useKeyTab=true keyTab="/k" principal="*";`, refused: "name one principal"},
		{lines: line + krb5Options + " serviceName=a;\nsasl.kerberos.service.name=b", refused: "remove one of them"},
		{lines: line + krb5Options + ";\nsasl.kerberos.principal.to.local.rules=RULE:[1:$3]", refused: "sasl.kerberos.principal.to.local.rules: listener SASL_PLAINTEXT"},
	} {
		cfg, err := load(t, kerberosStart+c.lines)
		if err != nil || c.refused != "" {
			if err == nil || c.refused == "" || !strings.Contains(err.Error(), c.refused) {
				t.Errorf("%s: got the error %v, want %q", c.lines, err, c.refused)
			}
			continue
		}
		warnings := strings.Join(append(cfg.Ineffective(), cfg.Warnings()...), "\n")
		if got := describeKerberos(t, cfg, "SASL_PLAINTEXT"); got != c.want || !strings.Contains(warnings, c.warned) ||
			(c.warned == "" && strings.Contains(strings.ToLower(warnings), "kerberos")) {
			t.Errorf("%s: got %s with the warnings %s; want %s and %q", c.lines, got, warnings, c.want, c.warned)
		}
	}
}

// A file that lists GSSAPI without using it must not prevent other changes.
func TestOnlyNewMistakesOfKerberosAreRefusedAtRunTime(t *testing.T) {
	c, err := load(t, kerberosStart+"sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512")
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"log.cleaner.threads": "2", krb5Line: krb5Module + krb5Options + ";"} {
		if err := c.CheckDynamic(map[string]string{name: value}, true); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := c.CheckDynamic(map[string]string{krb5Line: krb5Module + ";"}, true); err == nil {
		t.Error("a line without a keytab is accepted")
	}
}

func TestKerberosInContainers(t *testing.T) {
	const listeners = "KAFKA_LISTENERS=OUTER://:9092\nKAFKA_ADVERTISED_LISTENERS=OUTER://b1:9092\nKAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUTER:SASL_PLAINTEXT\n" +
		"KAFKA_SASL_KERBEROS_SERVICE_NAME=kafka\nKRB5_CONFIG=/mit.conf\n"
	const options = "KAFKA_OPTS=-Djava.security.auth.login.config=$ROOT/jaas.conf -Djava.security.krb5.conf=/java.conf"
	checkContainers(t, []containerCase{
		{name: "a variable", variables: listeners + "KAFKA_LISTENER_NAME_OUTER_GSSAPI_SASL_JAAS_CONFIG=" + krb5Module + krb5Options + ";",
			want: "kerberos OUTER=[GSSAPI] kafka/b1@A /k.keytab kafka /mit.conf"},
		{name: "a JAAS file", variables: listeners + options, want: "kerberos OUTER=[GSSAPI] kafka/b1@A /k.keytab kafka /java.conf",
			files: map[string]string{"/jaas.conf": "KafkaServer {\n" + krb5Module + krb5Options + ";\n" + plainModule + "user_a=\"a-word\";\n};"}},
		{name: "a missing JAAS file", variables: listeners + options, refused: "jaas.conf: no such file"},
	})
}

// librdkafka's tests change this setting on a broker without SASL.
func TestTheLeastTimeBetweenKerberosLogins(t *testing.T) {
	c, err := load(t, kerberosStart+krb5Line+"="+krb5Module+krb5Options+";\n"+minRelogin+"=58000")
	if err != nil {
		t.Fatal(err)
	}
	if k, err := ScopeOf(c, "SASL_PLAINTEXT").Kerberos(); err != nil || k.Login.MinRelogin.Milliseconds() != 58000 {
		t.Errorf("the login is %+v: %v", k, err)
	}
	if c, err = load(t, "listeners=PLAINTEXT://127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	if warning, err := CheckEffect(c, minRelogin, "58000"); err != nil || warning == "" {
		t.Errorf("without Kerberos a change gives the warning %q and the error %v", warning, err)
	}
}
