package e2e

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// keystore writes the key and the certificate of a node.
func (c *three) keystore(a *certtest.Authority, i int) string {
	c.T.Helper()
	name := fmt.Sprint("node-", i+1)
	host, _, _ := strings.Cut(c.At.Controllers[i], ":")
	return a.KeystoreFor(name+".pem", pkix.Name{CommonName: name}, host)
}

// tlsBetweenNodes returns the settings with which a node talks TLS to the others, and with a
// certificate of its own.
func (c *three) tlsBetweenNodes(a *certtest.Authority, i int) []string {
	c.T.Helper()
	key, trusted := c.keystore(a, i), a.File
	const own = "listener.name.controller.ssl."
	return []string{"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL", own + "keystore.location=" + key, own + "truststore.location=" + trusted, own + "client.auth=required"}
}

// changeNodeByNode gives each node of a running cluster other settings for the controller listener, in
// two rounds of restarts. Between them the nodes also talk as before. No acknowledged record is lost.
func (c *three) changeNodeByNode(settings [3][]string) {
	c.T.Helper()
	client := c.Client()
	admin := kadm.NewClient(client)
	c.topic(client, "t", 1, 2, 3)
	c.AwaitInSync(admin, "t")
	s := newStream(c.T, c.Seeds(), "t", 1, streamRate)
	for _, both := range []string{"true", "false"} {
		for i, b := range c.Nodes {
			b.Stop()
			b.Set(append(settings[i], "millrace.controller.allow.plaintext="+both)...)
			c.Start(i)
			c.AwaitInSync(admin, "t")
		}
	}
	s.end()
	for _, b := range c.Nodes {
		verify(c.T, b, "t", s.sent, true)
	}
}

// checkNodeCertificates fails the test if a node talks to a client without TLS or without a certificate.
func (c *three) checkNodeCertificates() {
	c.T.Helper()
	for _, address := range c.At.Controllers {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			c.T.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		who := `{"Who":true}` // a question that every node answers
		_, _ = fmt.Fprintf(conn, "\x00\x00\x00%c\x72\x62%s", len(who)+2, who)
		if answer, _ := io.ReadAll(conn); len(answer) > 0 {
			c.T.Errorf("%s answers without TLS: %q", address, answer)
		}
		_ = conn.Close()
		if conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true}); err == nil {
			if _, err := conn.Read(make([]byte, 1)); err == nil || err == io.EOF {
				c.T.Errorf("%s talks to a client without a certificate: %v", address, err)
			}
			_ = conn.Close()
		}
	}
}
