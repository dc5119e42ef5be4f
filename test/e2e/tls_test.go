package e2e

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/testing/wait"
)

// stores writes the certificate of a node with its key, and the certificate of the authority.
func (c *three) stores(a *certs.Authority, i int) (key, trusted string) {
	c.t.Helper()
	host, _, err := net.SplitHostPort(c.at.Controllers[i])
	if err != nil {
		c.t.Fatal(err)
	}
	text, err := a.Issue(pkix.Name{CommonName: fmt.Sprint("node-", i+1)}, []string{host}, time.Now())
	if err != nil {
		c.t.Fatal(err)
	}
	dir := c.t.TempDir()
	key, trusted = filepath.Join(dir, "node.pem"), filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(key, text, 0o600); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(trusted, a.Public(), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return key, trusted
}

// tlsBetweenNodes returns the settings with which a node talks TLS to the others, and with a
// certificate of its own.
func (c *three) tlsBetweenNodes(a *certs.Authority, i int) []string {
	c.t.Helper()
	key, trusted := c.stores(a, i)
	const own = "listener.name.controller.ssl."
	return []string{"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL", own + "keystore.location=" + key, own + "truststore.location=" + trusted, own + "client.auth=required"}
}

// changeNodeByNode gives each node of a running cluster other settings for the controller listener, in
// two rounds of restarts. Between them the nodes also talk as before. No acknowledged record is lost.
func (c *three) changeNodeByNode(settings [3][]string) {
	c.t.Helper()
	client := c.client()
	admin := kadm.NewClient(client)
	c.topic(client, "t", 1, 2, 3)
	c.ready(admin, "t")
	s := newStream(c.t, c.seeds(), "t", 1, streamRate)
	for _, both := range []string{"true", "false"} {
		for i, b := range c.nodes {
			b.stop()
			b.set(append(settings[i], "millrace.controller.allow.plaintext="+both)...)
			c.start(i)
			c.ready(admin, "t")
		}
	}
	s.end()
	for _, b := range c.nodes {
		verify(c.t, b, "t", s.sent, true)
	}
}

// checkNodeCertificates fails the test if a node talks to a client without TLS or without a certificate.
func (c *three) checkNodeCertificates() {
	c.t.Helper()
	for _, address := range c.at.Controllers {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			c.t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		who := `{"Who":true}` // a question that every node answers
		_, _ = fmt.Fprintf(conn, "\x00\x00\x00%c\x72\x62%s", len(who)+2, who)
		if answer, _ := io.ReadAll(conn); len(answer) > 0 {
			c.t.Errorf("%s answers without TLS: %q", address, answer)
		}
		_ = conn.Close()
		if conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true}); err == nil {
			if _, err := conn.Read(make([]byte, 1)); err == nil || err == io.EOF {
				c.t.Errorf("%s talks to a client without a certificate: %v", address, err)
			}
			_ = conn.Close()
		}
	}
}
