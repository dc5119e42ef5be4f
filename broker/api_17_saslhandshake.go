package broker

import "github.com/millrace/millrace/wire"

// SaslHandshake, versions 0-1: chooses the mechanism of an authentication.
//
//   - The package login handles the request on a listener with SASL, also for a re-authentication.
//   - This handler gets the others: on a listener without SASL, on a connection whose session does
//     not end, and within a second after the last authentication. They are refused as in Kafka.

func (n *Node) handleSASLHandshake(c *call) {
	req := new(wire.SaslHandshakeRequest)
	if err := req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	resp := new(wire.SaslHandshakeResponse)
	resp.Default()
	resp.ErrorCode = wire.IllegalSASLState
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
