package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
)

// krb5Conf has the settings of krb5.conf. The library's parser ignores include and includedir,
// which Red Hat's files use.
type krb5Conf struct {
	// values has the values by their path, such as "realms EXAMPLE.COM kdc". The first one counts.
	values       map[string][]string
	files        []string // files that were read
	defaultRealm string   // may be empty
	skew         time.Duration
}

const (
	defaultSkew  = 5 * time.Minute
	maxConfFiles = 256 // ends a cycle of includes
)

// readKrb5Conf reads the files that the environment names.
func readKrb5Conf(env krbconfig.Environment) (*krb5Conf, error) {
	c := &krb5Conf{values: map[string][]string{}, skew: defaultSkew}
	for _, path := range filepath.SplitList(cmp.Or(env.Files, env.DefaultFile)) {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := c.read(path); err != nil {
			return nil, err
		}
	}
	if env.Files != "" && c.files == nil {
		return nil, fmt.Errorf("%s does not exist; KRB5_CONFIG or java.security.krb5.conf names it", env.Files)
	}
	c.defaultRealm = cmp.Or(env.Realm, c.word("libdefaults default_realm"))
	if env.KDCs != "" {
		c.values["realms "+c.defaultRealm+" kdc"] = javaKDCs(env.KDCs)
	}
	if text := c.word("libdefaults clockskew"); text != "" {
		var err error
		if c.skew, err = time.ParseDuration(text); err != nil {
			c.skew, err = time.ParseDuration(text + "s")
		}
		if err != nil || c.skew <= 0 {
			return nil, fmt.Errorf("%s: clockskew is %q; expected seconds above 0, such as 300", c.files[0], text)
		}
	}
	return c, nil
}

// javaKDCs splits the value of java.security.krb5.kdc. Colons separate its hosts, and also a port.
func javaKDCs(text string) (addresses []string) {
	for part := range strings.SplitSeq(text, ":") {
		if _, err := strconv.Atoi(part); err == nil && addresses != nil {
			addresses[len(addresses)-1] += ":" + part
		} else {
			addresses = append(addresses, part)
		}
	}
	return addresses
}

// read adds the values of a file, or of the files in a directory.
func (c *krb5Conf) read(path string) error {
	if c.files = append(c.files, path); len(c.files) > maxConfFiles {
		return fmt.Errorf("%s includes more than %d files, perhaps in a cycle", c.files[0], maxConfFiles)
	}
	if entries, err := os.ReadDir(path); err == nil {
		for _, e := range entries {
			if isIncluded(e.Name()) && !e.IsDir() {
				if err := c.read(filepath.Join(path, e.Name())); err != nil {
					return err
				}
			}
		}
		return nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return err
	}
	return c.parse(path, text)
}

// isIncluded reports whether includedir takes a file. MIT's rule skips the copies of editors.
func isIncluded(name string) bool {
	const plain = "abcdefghijklmnopqrstuvwxyz0123456789-_"
	return strings.Trim(strings.ToLower(name), plain) == "" || (strings.HasSuffix(name, ".conf") && name[0] != '.')
}

func (c *krb5Conf) parse(path, text string) error {
	var open []string // the section, and the names of the open braces
	var last string   // the name on the line before, whose brace may be on this one
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		name, value, assigns := strings.Cut(line, "=")
		name, value = strings.TrimRight(name, " \t*"), strings.TrimSpace(value)
		var err error
		switch words := strings.Fields(line); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case len(words) > 1 && words[1][0] != '=' && (words[0] == "include" || words[0] == "includedir"):
			included := strings.TrimSpace(line[len(words[0]):])
			// A file that was copied into a container often names a directory of its first machine.
			if _, missing := os.Stat(included); words[0] == "include" || !errors.Is(missing, fs.ErrNotExist) {
				err = c.read(included)
			}
		case line[0] == '[':
			section, _, _ := strings.Cut(line[1:], "]")
			open = []string{strings.TrimSpace(section)}
		case open == nil: // MIT's library ignores the text before the first section
		case line[0] == '}' && len(open) > 1:
			open = open[:len(open)-1]
		case line == "{":
			open = append(open, last)
		case !assigns:
			return fmt.Errorf("%s:%d: expected [section], name = value, name = { or }", path, i+1)
		case value == "":
			last = name
		case value[0] == '{' && !strings.HasSuffix(value, "}"):
			open = append(open, name)
		default:
			key := strings.Join(open, " ") + " " + name
			c.values[key] = append(c.values[key], strings.Trim(value, `"`))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// word returns the first word of a value, or "". A comment may follow it.
func (c *krb5Conf) word(key string) string {
	for _, value := range c.values[key] {
		for word := range strings.FieldsSeq(value) {
			return word
		}
	}
	return ""
}

// kdcsOf returns the addresses of the KDCs of a realm. It leaves out proxies over HTTPS.
func (c *krb5Conf) kdcsOf(realm string) (addresses []string) {
	for _, value := range c.values["realms "+realm+" kdc"] {
		value, _, _ = strings.Cut(value, "#")
		for address := range strings.FieldsSeq(value) {
			if strings.Contains(address, "://") {
				continue
			}
			address = strings.TrimPrefix(strings.TrimPrefix(address, "tcp/"), "udp/")
			if _, _, err := net.SplitHostPort(address); err != nil {
				address = net.JoinHostPort(strings.Trim(address, "[]"), "88")
			}
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// findsKDCsInDNS reports whether a realm without a kdc is looked up in DNS, which is the default.
func (c *krb5Conf) findsKDCsInDNS() bool {
	switch strings.ToLower(cmp.Or(c.word("libdefaults dns_lookup_kdc"), c.word("libdefaults dns_fallback"))) {
	case "false", "no", "n", "nil", "off", "0":
		return false
	}
	return true
}

// realmOf returns the realm that the section domain_realm gives a host, or "".
func (c *krb5Conf) realmOf(host string) string {
	for host != "" {
		if realm := c.word("domain_realm " + host); realm != "" {
			return realm
		}
		switch dot := strings.IndexByte(host, '.'); dot {
		case -1:
			return ""
		case 0:
			host = host[1:]
		default:
			host = host[dot:]
		}
	}
	return ""
}
