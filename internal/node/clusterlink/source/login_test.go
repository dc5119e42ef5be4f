package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/base/textfile/textfiletest"
	"github.com/millrace/millrace/internal/security/clientlogin"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/cloudtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/meta"
)

const loginFile = `bootstrap.servers = SASL_PLAINTEXT://B.invalid:9092 , a.invalid:9093
security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
  username="link" password="hush";
`

var loginLink = &meta.ClusterLink{Name: "old", From: "a.invalid:9093,b.invalid"}

func loginDir(t *testing.T, content string) string {
	return filepath.Dir(testfile.Temp(t, "old.properties", content))
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || strings.Contains(strings.ToLower(err.Error()), "hush") {
		t.Errorf("the error is %v, want %q and no password", err, text)
	}
}

func TestALoginFileIsReadInAllFormsThroughASymbolicLink(t *testing.T) {
	for form, path := range textfiletest.Files(t, loginFile) {
		dir := t.TempDir()
		noError(t, os.Symlink(path, filepath.Join(dir, "old.properties")))
		l, err := readLogin(dir, loginLink)
		if err != nil || l.String() != "SASL_PLAINTEXT with SCRAM-SHA-512 as link" || l.Secret != "hush" {
			t.Errorf("%s: %v, %v", form, l, err)
		}
	}
}

func TestMistakesInALoginFileDoNotShowThePassword(t *testing.T) {
	for _, test := range []struct{ right, wrong, want string }{
		{"a.invalid:9093", "a.invalid:9094", "must equal --from"},
		{" , a.invalid:9093", "", "must equal --from"},
		{"bootstrap.servers", "#", "must equal --from"},
		{"security.protocol", "#", "no effect without security.protocol"},
		{"sasl.mechanism", "#", "sasl.mechanism is missing"},
		{"SCRAM-SHA-512", "NTLM", "not supported"},
		{"SCRAM-SHA-512", `SCRAM-SHA-512\`, "one word"},
		{`"hush"`, `"a"hush`, "malformed"},
		{`"hush"`, `"\uhush"`, "old.properties:4"},
		{`password="hush"`, "", "malformed"},
		{`required \`, "required", "malformed"},
		{"=SASL_PLAINTEXT\n", "=SASL_SSL\nssl.truststore.location=absent.pem\n", "absent.pem"},
	} {
		_, err := readLogin(loginDir(t, strings.Replace(loginFile, test.right, test.wrong, 1)), loginLink)
		wantError(t, err, test.want)
	}
}

func TestTheFilesOfADataDirectoryAreNoLogins(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"meta", "client"} {
		noError(t, os.WriteFile(filepath.Join(dir, name+".properties"), []byte(loginFile), 0o600))
		link := *loginLink
		link.Name = name
		if l, err := readLogin(dir, &link); err != nil || l.String() != "PLAINTEXT" {
			t.Errorf("%s: %v, %v", name, l, err)
		}
	}
}

func TestOnlyAnAbsentFileMeansNoLogin(t *testing.T) {
	dir := t.TempDir()
	if l, err := readLogin(dir, loginLink); err != nil || l.String() != "PLAINTEXT" {
		t.Errorf("without a file: %v, %v", l, err)
	}
	target := filepath.Join(dir, "target")
	_, err := readLogin(target, loginLink)
	wantError(t, err, DirSetting)
	_, err = readLogin(dir, &meta.ClusterLink{Name: "../old"})
	wantError(t, err, "not a valid name")
	noError(t, os.Symlink(target, filepath.Join(dir, "old.properties")))
	_, err = readLogin(dir, loginLink)
	wantError(t, err, "no such file")
	noError(t, os.Mkdir(target, 0o700))
	_, err = readLogin(dir, loginLink)
	wantError(t, err, "regular file")
}

func TestTheClientIsReplacedWhenTheLoginChanges(t *testing.T) {
	trusted := certtest.NewAuthority(t).File
	content := loginFile + "security.protocol=SASL_SSL\nssl.truststore.location=" + trusted
	dir := loginDir(t, content)
	c := New(dir, loginLink)
	defer c.Close()
	for _, test := range []struct {
		name, path, content string
		replaced            bool
	}{
		{"comment", filepath.Join(dir, "old.properties"), "# old\n" + content, false},
		{"password", filepath.Join(dir, "old.properties"), strings.Replace(content, "hush", "mute", 1), true},
		{"truststore", trusted, testfile.Read(t, certtest.NewAuthority(t).File), true},
	} {
		before, err := c.Kafka()
		noError(t, err)
		testfile.Write(t, test.path, test.content)
		c.checkedAt = time.Time{}
		if after, err := c.Kafka(); err != nil || (after != before) != test.replaced {
			t.Errorf("new %s: replaced: %t, %v", test.name, after != before, err)
		}
	}
}

func TestTheClientsOfALinkShareOneToken(t *testing.T) {
	provider := cloudtest.NewProvider(t)
	t.Setenv("KAFKA_OPTS", "-D"+clientlogin.AllowedURLsProperty+"="+provider.URL)
	dir := loginDir(t, provider.ConfluentFile(loginLink.From))
	open := func() *Client {
		c := New(dir, loginLink)
		_, err := c.Kafka()
		noError(t, err)
		noError(t, c.login.AwaitProvider(t.Context()))
		return c
	}
	first, second := open(), open()
	first.Close()
	first.Close()
	open().Close()
	second.Close()
	open().Close()
	if n := provider.Requests.Load(); n != 2 {
		t.Errorf("%d requests, want one for the first three clients and one for the last", n)
	}
}
