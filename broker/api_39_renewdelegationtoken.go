package broker

import (
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// RenewDelegationToken, versions 1-2: postpones the expiry of a token.
//
//   - Only the owner and the renewers may renew a token. No ACL allows it.
//   - tokens.go has the conditions of all requests for delegation tokens.

func (h *controllerHalf) handleRenewDelegationToken(c *call, req *wire.RenewDelegationTokenRequest) {
	var expires int64
	h.proposeForToken(c, func(im *meta.Image) (rs []meta.Record, err error) {
		rs, expires, err = h.tokens.Renew(im, h.wall(), c.userName(), req)
		return rs, err
	}, responder{build: func(err error) response {
		if err != nil {
			code := member.Code(err)
			return &wire.RenewDelegationTokenResponse{ErrorCode: code, ExpiryTimestampMs: delegation.NoTime(code)}
		}
		return &wire.RenewDelegationTokenResponse{ExpiryTimestampMs: expires}
	}})
}
