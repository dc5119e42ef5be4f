package broker

import (
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ExpireDelegationToken, versions 1-2: sets the expiry of a token, or removes the token.
//
//   - Only the owner and the renewers may expire a token. A negative period removes it.
//   - delegation.RevokePeriod lets an administrator remove any token.
//   - tokens.go has the conditions of all requests for delegation tokens.

func (h *controllerHalf) handleExpireDelegationToken(c *call, req *wire.ExpireDelegationTokenRequest) {
	var expires int64
	h.proposeForToken(c, func(im *meta.Image) (rs []meta.Record, err error) {
		rs, expires, err = h.tokens.Expire(im, h.wall(), delegation.Caller{User: c.userName(), Allowed: c.allowed}, req)
		return rs, err
	}, responder{build: func(err error) response {
		if err != nil {
			code := member.Code(err)
			return &wire.ExpireDelegationTokenResponse{ErrorCode: code, ExpiryTimestampMs: delegation.NoTime(code)}
		}
		return &wire.ExpireDelegationTokenResponse{ExpiryTimestampMs: expires}
	}})
}
