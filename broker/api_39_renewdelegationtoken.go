package broker

import (
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// RenewDelegationToken, versions 1-2: postpones the expiry of a token.
//
//   - Only the owner and the renewers may renew a token. No ACL allows it.
//   - tokens.go has the conditions of all requests for delegation tokens.

func (h *controllerHalf) handleRenewDelegationToken(c *call, req *wire.RenewDelegationTokenRequest) {
	resp := new(wire.RenewDelegationTokenResponse)
	h.proposeForToken(c, func(im *meta.Image) (rs []meta.Record, err error) {
		rs, resp.ExpiryTimestampMs, err = h.tokens.Renew(im, h.wall(), c.userName(), req)
		return rs, err
	}, func(code wire.Code) {
		if code != wire.None {
			resp.ErrorCode, resp.ExpiryTimestampMs = code, delegation.NoTime(code)
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	})
}
