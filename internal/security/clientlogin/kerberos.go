package clientlogin

import (
	"context"
	"net"

	franz "github.com/twmb/franz-go/pkg/sasl"

	"github.com/millrace/millrace/internal/security/kerberos"
	"github.com/millrace/millrace/internal/security/sasl"
)

// gssapi is the mechanism GSSAPI for the client library.
type gssapi struct{ initiator *kerberos.Initiator }

func (gssapi) Name() string { return sasl.GSSAPI }

func (g gssapi) Authenticate(ctx context.Context, address string) (franz.Session, []byte, error) {
	c := g.initiator.Client(ctx, hostOf(address))
	first, err := c.Step(nil)
	return gssapiSession{c}, first, err
}

type gssapiSession struct{ client sasl.Client }

func (s gssapiSession) Challenge(message []byte) (done bool, response []byte, err error) {
	response, err = s.client.Step(message)
	return s.client.Done(), response, err
}

// hostOf returns the host of an address with or without a port.
func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
