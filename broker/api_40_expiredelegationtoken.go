package broker

import (
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ExpireDelegationToken, versions 1-2: sets the expiry of a token, or removes the token.
//
//   - Only the owner and the renewers may expire a token. A negative period removes it.
//   - tokens.go has the conditions of all requests for delegation tokens.

func (h *controllerHalf) handleExpireDelegationToken(c *call, req *wire.ExpireDelegationTokenRequest) {
	resp := new(wire.ExpireDelegationTokenResponse)
	h.proposeForToken(c, func(im *meta.Image) (rs []meta.Record, err error) {
		rs, resp.ExpiryTimestampMs, err = h.tokens.Expire(im, h.wall(), c.userName(), req)
		return rs, err
	}, func(code wire.Code) {
		if code != wire.None {
			resp.ErrorCode, resp.ExpiryTimestampMs = code, delegation.NoTime(code)
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	})
}
