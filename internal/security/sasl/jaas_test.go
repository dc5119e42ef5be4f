package sasl

import (
	"fmt"
	"strings"
	"testing"
)

func TestJAASLines(t *testing.T) {
	const module = "org.apache.kafka.common.security.plain.PlainLoginModule "
	for _, c := range []struct{ text, want string }{
		{module + `required username="a" password="b";`, "username=a password=b"},
		{module + "REQUIRED\n  username=a\t// who\n password='b;c' /* x */ user_bob=\"d\" ;\n", "username=a password=b;c user_bob=d"},
		{module + `required username="a\"b\\c\101\t";`, "username=a\"b\\cA\t"},
		{module + `sufficient a-b.c_d$=é;`, "a-b.c_d$=é"},
		{module + `required username="a"`, "! semicolon"},
		{module + `required password=12345;`, "! quotes"},
		{module + `required password="12345;`, "! does not end"},
		{module + "required password=\"a\nb\";", "! does not end on its line"},
		{module + `required password;`, "! no value"},
		{module + `required password=;`, "! no value"},
		{module + `required ="a";`, "! no name"},
		{module + `maybe password="a";`, "! required"},
		{module + `required; ` + module + `required;`, "! more than one"},
		{`;`, "! login module"},
		{``, "! empty"},
		{module + `required /* x`, "! comment"},
		{module + `required "secret" "secret";`, "! [hidden]"},
	} {
		l, err := ParseJAAS(c.text)
		if why, bad := strings.CutPrefix(c.want, "! "); bad {
			if err == nil || !strings.Contains(err.Error(), why) || strings.Contains(err.Error(), "12345") || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s\n gives %v, want an error with %q and without a value", c.text, err, why)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s\n gives %v", c.text, err)
			continue
		}
		var got []string
		for _, o := range l.Options {
			got = append(got, fmt.Sprintf("%s=%s", o.Name, string(o.Value)))
		}
		if strings.Join(got, " ") != c.want || l.Module != strings.TrimSpace(module) {
			t.Errorf("%s\n gives %q", c.text, got)
		}
	}
}

func TestExamplesAreValidJAASLines(t *testing.T) {
	for _, m := range Mechanisms {
		l, err := ParseJAAS(Example(m))
		if err == nil {
			err = l.Check(m)
		}
		if err != nil {
			t.Errorf("%s: %v", m, err)
		}
	}
}

func TestLoginModulesThatDoNotFit(t *testing.T) {
	for module, why := range map[string]string{
		"com.sun.security.auth.module.Krb5LoginModule":            "does not belong to PLAIN",
		"com.sun.security.auth.module.JndiLoginModule":            "not allowed",
		"org.apache.kafka.common.security.scram.ScramLoginModule": "does not belong to PLAIN",
		"com.example.Login": "unknown",
	} {
		l, err := ParseJAAS(module + " required;")
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Check(Plain); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v, want %q", module, err, why)
		}
	}
}
