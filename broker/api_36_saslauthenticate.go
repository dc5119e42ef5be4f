package broker

import "github.com/millrace/millrace/wire"

// SaslAuthenticate, versions 0-2: carries one message of an authentication.
//
//   - The package login handles the request during an authentication. Outside of one it is refused
//     as in Kafka.

func (n *Node) handleSASLAuthenticate(c *call) {
	req := new(wire.SaslAuthenticateRequest)
	if err := req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	resp := new(wire.SaslAuthenticateResponse)
	resp.Default()
	resp.ErrorCode = wire.IllegalSASLState
	resp.ErrorMessage = wire.Str("SaslAuthenticate request received after successful authentication")
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
