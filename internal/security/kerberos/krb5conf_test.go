package kerberos

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
)

func TestKrb5ConfAsPeopleHaveIt(t *testing.T) {
	dir, included := t.TempDir(), t.TempDir()
	write(t, filepath.Join(included, "realm.conf"), []byte("[libdefaults]\ndefault_realm = A.COM # ours\n"))
	write(t, filepath.Join(included, "realm.conf~"), []byte("[libdefaults]\nclockskew = 1\n"))
	text := "\xef\xbb\xbfincludedir " + included + "\nincludedir " + dir + `/missing
# comment
[libdefaults]
	default_realm = B.COM
	clockskew = 2m
	dns_lookup_kdc = no
[realms]
	A.COM = {
		kdc = one.a.com
		auth_to_local_names = {
			kdc = user
		}
		; comment
		kdc = tcp/two.a.com:750 # spare
		kdc = https://proxy.example.com/KdcProxy
		kdc = [::1]
	}
	B.COM =
	{
		kdc* = b.com
	}
[domain_realm]
	.a.com = A.COM
	special.a.com = B.COM
`
	path := write(t, filepath.Join(dir, "krb5.conf"), []byte(strings.ReplaceAll(text, "\n", "\r\n")))
	c, err := readKrb5Conf(krbconfig.Environment{Files: dir + "/missing:" + path})
	if err != nil {
		t.Fatal(err)
	}
	if c.defaultRealm != "A.COM" || c.skew != 2*time.Minute || c.findsKDCsInDNS() {
		t.Errorf("got %+v", c)
	}
	if got := append(c.kdcsOf("A.COM"), c.kdcsOf("B.COM")...); !slices.Equal(got, []string{"one.a.com:88", "two.a.com:750", "[::1]:88", "b.com:88"}) {
		t.Errorf("the KDCs are %q", got)
	}
	for host, want := range map[string]string{"x.y.a.com": "A.COM", "special.a.com": "B.COM", "x.special.a.com": "B.COM", "a.com": "", "xa.com": ""} {
		if got := c.realmOf(host); got != want {
			t.Errorf("%s has the realm %q, want %q", host, got, want)
		}
	}
}

func TestMistakesInKrb5Conf(t *testing.T) {
	path := filepath.Join(t.TempDir(), "krb5.conf")
	for text, want := range map[string]string{
		"[libdefaults]\ndefault_realm A": "krb5.conf:2: expected",
		"[libdefaults]\nclockskew = x":   `clockskew is "x"`,
		"include " + path:                "in a cycle",
		"include " + path + ".other":     "krb5.conf.other",
	} {
		_, err := readKrb5Conf(krbconfig.Environment{Files: write(t, path, []byte(text))})
		checkError(t, err, want)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	_, err := readKrb5Conf(krbconfig.Environment{Files: path})
	checkError(t, err, "does not exist")
	_, err = readKrb5Conf(krbconfig.Environment{DefaultFile: path})
	checkError(t, err, "")
}
