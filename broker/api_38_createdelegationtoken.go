package broker

import (
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// CreateDelegationToken, versions 1-3: a token with which a client can log in as its owner.
//
//   - A token for another user needs CreateTokens on that user.
//   - tokens.go has the conditions of all requests for delegation tokens.

func (h *controllerHalf) handleCreateDelegationToken(c *call, req *wire.CreateDelegationTokenRequest) {
	caller := delegation.Caller{User: c.userName(), Allowed: c.allowed}
	var resp *wire.CreateDelegationTokenResponse
	h.proposeForToken(c, func(im *meta.Image) (rs []meta.Record, err error) {
		rs, resp, err = h.tokens.Create(im, h.wall(), caller, req)
		return rs, err
	}, func(code wire.Code) {
		if code != wire.None {
			resp = delegation.CreateResponse(req, caller.User, code)
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	})
}
