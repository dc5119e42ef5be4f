package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestValuesComeFromProviders(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"secrets.properties": "a=1\nkey\\ two = s\\u0065cond\na=last\n", "node.key": "-----BEGIN KEY-----\nAAAA\n-----END KEY-----\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("MILLRACE_TEST_RACK", "r1")
	const class = "org.apache.kafka.common.config.provider."
	head := loopback + "config.providers=env, file,dir\nconfig.providers.env.class=" + class + "EnvVarConfigProvider\nconfig.providers.env.param.allowlist.pattern=MILLRACE_.*\n" +
		"config.providers.file.class=" + class + "FileConfigProvider\nconfig.providers.dir.class=" + class + "DirectoryConfigProvider\nconfig.providers.dir.param.allowed.paths=" + dir + "\n"
	for _, test := range []struct{ value, want string }{
		{"${env:MILLRACE_TEST_RACK}", "r1"},
		{"x-${env:MILLRACE_TEST_RACK}-${file:" + dir + "/secrets.properties:a}", "x-r1-last"},
		{"${file:" + dir + "/secrets.properties:key two}", "second"},
		{"${dir:" + dir + ":node.key}", "-----BEGIN KEY-----\nAAAA\n-----END KEY-----"},
		{"${other:x}", "${other:x}"},
		{"${env:MILLRACE_TEST_NONE}", "error: broker.rack: ${env:MILLRACE_TEST_NONE}: the environment has no such variable"},
		{"${env:HOME}", "error: allowlist.pattern does not allow this variable"},
		{"${file:" + dir + "/secrets.properties:b}", "error: the file has no such key"},
		{"${file:" + dir + "/none:b}", "error: no such file"},
		{"${dir:/etc:passwd}", "error: allowed.paths does not allow this path"},
		{"${dir:" + dir + "/../..:passwd}", "error: allowed.paths does not allow this path"},
		{"${dir:" + dir + ":../x}", "error: not the name of a file"},
	} {
		c, err := load(t, head+"broker.rack="+test.value)
		got := fmt.Sprint("error: ", err)
		if err == nil {
			got = c.String("broker.rack")
		}
		if want, refused := strings.CutPrefix(test.want, "error: "); (refused && (err == nil || !strings.Contains(got, want))) || (!refused && got != test.want) {
			t.Errorf("%s: got %s, want %s", test.value, got, test.want)
		}
	}
}

// A client could otherwise read the files of the broker.
func TestValuesOfClientsAreNotResolved(t *testing.T) {
	c, err := load(t, loopback+"config.providers=env\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider")
	if err != nil {
		t.Fatal(err)
	}
	c.SetDynamic(map[string]string{"listener.name.plaintext.ssl.keystore.password": "${env:HOME}"}, nil)
	if got := ScopeOf(c, "PLAINTEXT").String("ssl.keystore.password"); got != "${env:HOME}" {
		t.Errorf("got %s", got)
	}
}

func TestWarningsShowNoPartOfASecret(t *testing.T) {
	c, err := load(t, loopback+"ssl.key.password=a${c4n4ry}b")
	if err != nil {
		t.Fatal(err)
	}
	if all := strings.Join(c.Warnings(), "\n"); !strings.Contains(all, "placeholder") || strings.Contains(all, "c4n4ry") {
		t.Error(all)
	}
}
