package contract

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
)

// Login is how a program logs in over TLS. The environment of the process sets it.
type Login struct {
	User, Password, Mechanism string
	CA                        string // file with the certificate of the authority, PEM
	Keytab                    string // keytab for GSSAPI; KRB5_CONFIG names the file with the realm
}

// Security returns the login of this process, or nil if it connects in plaintext.
func Security() *Login {
	if os.Getenv("KAFKA_USER") == "" {
		return nil
	}
	return &Login{os.Getenv("KAFKA_USER"), os.Getenv("KAFKA_PASSWORD"), os.Getenv("KAFKA_MECHANISM"), os.Getenv("KAFKA_CA"), os.Getenv("KAFKA_KEYTAB")}
}

// TLS returns the settings of the connections.
func (l *Login) TLS() *tls.Config {
	pem, err := os.ReadFile(l.CA)
	pool := x509.NewCertPool()
	if err != nil || !pool.AppendCertsFromPEM(pem) {
		panic(fmt.Sprintf("no certificate in %s: %v", l.CA, err))
	}
	return &tls.Config{RootCAs: pool}
}

// Realm is the Kerberos realm of the tests.
const Realm = "EXAMPLE.TEST"

// Librdkafka returns the settings of librdkafka. They are empty in plaintext.
func Librdkafka() map[string]string {
	l := Security()
	if l == nil {
		return nil
	}
	return map[string]string{
		"security.protocol": "SASL_SSL", "sasl.mechanism": l.Mechanism, "sasl.username": l.User, "sasl.password": l.Password, "ssl.ca.location": l.CA,
	}
}
