// Package kerberostest runs MIT's KDC for a test, on loopback and with files of its own. Neither the
// KDC nor a client with its krb5.conf reads /etc/krb5.conf or asks DNS for a KDC.
package kerberostest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/testing/wait"
)

// Realm is the realm of Start.
const Realm = "EXAMPLE.TEST"

// KDC is a running KDC with one realm. Its tickets have a PAC, and it demands pre-authentication.
type KDC struct {
	Realm   string
	Address string // TCP
	Conf    string // path of the krb5.conf for clients and brokers

	t    testing.TB
	dir  string
	stop func()
}

// Start starts a KDC for Realm, which ends with the test. It skips the test without MIT's programs.
func Start(t testing.TB) *KDC { return StartRealm(t, Realm) }

// StartRealm is Start for another realm.
func StartRealm(t testing.TB, realm string) *KDC {
	t.Helper()
	for _, name := range []string{"krb5kdc", "kdb5_util", "kadmin.local", "kinit"} {
		if program(name) == "" {
			t.Skipf("%s is missing: `test/compat/setup.sh kerberos` installs it", name)
		}
	}
	k := &KDC{Realm: realm, t: t, dir: t.TempDir(), stop: func() {}}
	k.Conf = filepath.Join(k.dir, "krb5.conf")
	k.configure()
	k.run("", "kdb5_util", "create", "-s", "-P", "master password")
	t.Cleanup(k.Stop)
	for attempt := 1; !k.serve(); attempt++ { // another program has taken the port
		if attempt == 5 {
			t.Fatalf("the KDC does not start:\n%s", k.Log())
		}
		k.configure()
	}
	return k
}

// program returns the path of a program, or "". Only root has /usr/sbin in its PATH.
func program(name string) string {
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	return ""
}

// configure chooses a free port, because the KDC cannot, and writes the two files of settings.
func (k *KDC) configure() {
	l, err := tcpport.Listen("127.0.0.1:0")
	k.must(err)
	k.Address = l.Addr().String()
	k.must(l.Close())
	k.must(os.WriteFile(k.Conf, fmt.Appendf(nil, `[libdefaults]
  default_realm = %[1]s
  default_ccache_name = FILE:%[3]s/default.cache
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = false
  qualify_shortname = ""
  rdns = false
  udp_preference_limit = 1
[realms]
  %[1]s = {
    kdc = %[2]s
  }
`, k.Realm, k.Address, k.dir), 0o644))
	k.must(os.WriteFile(filepath.Join(k.dir, "kdc.conf"), fmt.Appendf(nil, `[kdcdefaults]
  kdc_listen = %[2]s
  kdc_tcp_listen = %[2]s
[realms]
  %[1]s = {
    database_name = %[3]s/principals
    key_stash_file = %[3]s/stash
    default_principal_flags = +preauth
    supported_enctypes = aes256-cts-hmac-sha1-96:normal aes128-cts-hmac-sha1-96:normal
  }
[logging]
  default = FILE:%[3]s/kdc.log
`, k.Realm, k.Address, k.dir), 0o644))
}

// serve starts the KDC, and reports whether it serves.
func (k *KDC) serve() (serves bool) {
	c := k.command("krb5kdc", "-n")
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	k.must(c.Start())
	ended := make(chan struct{})
	go func() {
		_ = c.Wait() // the log has the cause
		close(ended)
	}()
	k.stop = func() {
		_ = c.Process.Kill() // it may have ended
		<-ended
	}
	wait.For(k.t, "the start of the KDC", func() bool {
		select {
		case <-ended:
			return true
		default:
			serves = strings.Contains(k.Log(), "commencing operation")
			return serves
		}
	})
	return serves
}

// Stop ends the KDC. Its files stay until the test ends.
func (k *KDC) Stop() { k.stop() }

// Log returns the log of the KDC. It has a line with AS_REQ or TGS_REQ for each request.
func (k *KDC) Log() string {
	text, _ := os.ReadFile(filepath.Join(k.dir, "kdc.log")) // it may not exist yet
	return string(text)
}

// Variable returns the environment variable with which a process finds this KDC.
func (k *KDC) Variable() string { return "KRB5_CONFIG=" + k.Conf }

// Admin runs commands of kadmin, such as "modprinc -maxlife 1m alice".
func (k *KDC) Admin(commands ...string) {
	k.t.Helper()
	k.run(strings.Join(commands, "\n")+"\n", "kadmin.local")
}

// Keytab creates principals, such as kafka/localhost, and returns a new keytab with their keys.
func (k *KDC) Keytab(principals ...string) (path string) {
	k.t.Helper()
	path = filepath.Join(k.t.TempDir(), "krb5.keytab")
	var commands []string
	for _, p := range principals {
		commands = append(commands, "addprinc -randkey "+p, "ktadd -norandkey -k "+path+" "+p)
	}
	k.Admin(commands...)
	return path
}

// Rotate gives a principal a new key with the next version, and adds that key to a keytab.
func (k *KDC) Rotate(principal, keytab string) {
	k.t.Helper()
	k.Admin("ktadd -k " + keytab + " " + principal)
}

// Kinit returns a new ticket cache with a ticket-granting ticket. The options are those of kinit.
func (k *KDC) Kinit(principal, keytab string, options ...string) (path string) {
	k.t.Helper()
	path = filepath.Join(k.t.TempDir(), "krb5cc")
	k.run("", "kinit", append(options, "-k", "-t", keytab, "-c", path, principal)...)
	return path
}

// Login returns the login of a principal with a keytab.
func (k *KDC) Login(principal, keytab string) krbconfig.Login {
	k.t.Helper()
	p, err := krbconfig.ParsePrincipal(principal)
	k.must(err)
	return krbconfig.Login{Principal: p, Keytab: keytab, Environment: krbconfig.Environment{Files: k.Conf}}
}

// JAAS returns the JAAS line of a principal with a keytab, for a broker or a client.
func (k *KDC) JAAS(principal, keytab string) string {
	return fmt.Sprintf(`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="%s" principal="%s@%s";`,
		keytab, principal, k.Realm)
}

func (k *KDC) command(name string, args ...string) *exec.Cmd {
	c := exec.Command(program(name), args...)
	c.Env = []string{k.Variable(), "KRB5_KDC_PROFILE=" + filepath.Join(k.dir, "kdc.conf"), "USER=test"}
	return c
}

// run runs a program of MIT. kadmin exits with 0 after a failed command, and prints "... while ...".
func (k *KDC) run(input, name string, args ...string) {
	k.t.Helper()
	c := k.command(name, args...)
	c.Stdin = strings.NewReader(input)
	if out, err := c.CombinedOutput(); err != nil || strings.Contains(string(out), " while ") {
		k.t.Fatalf("%s %q with %q: %v\n%s", name, args, input, err, out)
	}
}

func (k *KDC) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}
