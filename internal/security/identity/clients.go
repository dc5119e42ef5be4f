package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/security/certs"
)

// WriteClientFiles writes the files with which clients connect. It returns their directory, or "" if
// they exist already or the server does not run with --secure. A controller has no address for them.
// users is the path of the file with the first users.
func WriteClientFiles(users, address string) (dir string, err error) {
	dir = filepath.Dir(users)
	if address == "" || filepath.Base(users) != UsersFile {
		return "", nil
	}
	if _, err := os.Stat(filepath.Join(dir, EnvironmentFile)); err == nil {
		return "", nil
	}
	text, err := textfile.Read(users)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil // it is not needed any more, and may have been deleted
	}
	if err != nil {
		return "", err
	}
	user, password := firstLogin(text)
	if user == "" {
		return "", nil // the file has only lines of Kafka's --add-scram
	}
	ca, err := os.ReadFile(filepath.Join(dir, TrustedFile))
	if err != nil {
		return "", err
	}
	trusted := filepath.Join(dir, TrustedFile)
	files := map[string]string{
		PropertiesFile: fmt.Sprintf(`# For Java clients, Kafka's tools (--command-config) and the commands of millrace (--command-config).
# On another machine, write the address of this one into bootstrap.servers.
bootstrap.servers=%s
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";
ssl.truststore.type=PEM
ssl.truststore.certificates=%s
`, address, inJAASProperty(user), inJAASProperty(password), strings.ReplaceAll(strings.TrimSpace(string(ca)), "\n", "\\n\\\n")),
		librdkafkaFile: fmt.Sprintf(`# For librdkafka, such as kcat -F %s
bootstrap.servers=%s
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.username=%s
sasl.password=%s
ssl.ca.location=%s
`, librdkafkaFile, address, user, password, trusted),
		EnvironmentFile: fmt.Sprintf(`# For a shell: . %s
export MILLRACE_BROKERS=%[2]s
export MILLRACE_COMMAND_CONFIG=%[3]s
export KCAT_CONFIG=%[4]s
# For programs of your own:
export KAFKA_BOOTSTRAP_SERVERS=%[2]s
export KAFKA_SECURITY_PROTOCOL=SASL_SSL
export KAFKA_SASL_MECHANISM=SCRAM-SHA-512
export KAFKA_SASL_USERNAME=%[5]s
export KAFKA_SASL_PASSWORD=%[6]s
export KAFKA_SSL_CA_LOCATION=%[7]s
`, EnvironmentFile, address, ShellWord(filepath.Join(dir, PropertiesFile)), ShellWord(filepath.Join(dir, librdkafkaFile)),
			shellValue(user), shellValue(password), ShellWord(trusted)),
	}
	for _, name := range []string{PropertiesFile, librdkafkaFile, EnvironmentFile} { // the last one marks all as complete
		if err := certs.WriteSecret(filepath.Join(dir, name), []byte(files[name]), 0o600); err != nil {
			return "", err
		}
	}
	return dir, nil
}

// firstLogin returns the first line of the form alice:password in a file of first users. The user
// may have written the file.
func firstLogin(text string) (user, password string) {
	for line := range strings.Lines(text) {
		user, password, ok := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		if user = strings.TrimSpace(user); ok && !strings.HasPrefix(user, "#") && !strings.Contains(user, "=[") {
			return user, password
		}
	}
	return "", ""
}

// inJAASProperty escapes a text for quotes in a JAAS line, and then for a properties file. Java
// reads that file as Latin-1.
func inJAASProperty(text string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		switch {
		case unit == '\\':
			b.WriteString(`\\\\`)
		case unit == '"':
			b.WriteString(`\\"`)
		case unit > '~':
			fmt.Fprintf(&b, `\u%04x`, unit)
		default:
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}

// shellValue quotes a text for a shell, unless it has only letters and digits.
func shellValue(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		return ShellWord(text)
	}
	return text
}

// ShellWord quotes a path for a shell.
func ShellWord(path string) string { return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'" }
