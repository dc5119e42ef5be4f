package broker

import (
	"github.com/millrace/millrace/internal/cluster/member"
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
	var created *wire.CreateDelegationTokenResponse
	decide := func(im *meta.Image) (rs []meta.Record, err error) {
		rs, created, err = h.tokens.Create(im, h.wall(), caller, req)
		return rs, err
	}
	build := func(err error) response {
		if err != nil {
			return delegation.CreateResponse(req, caller.User, member.Code(err))
		}
		public := *created
		public.HMAC = []byte{} // the metadata log must not have the secret
		return &public
	}
	complete := func(resp response) { h.tokens.AddSecret(h.image(), resp.(*wire.CreateDelegationTokenResponse)) }
	h.proposeForToken(c, decide, responder{build: build, complete: complete, blank: new(wire.CreateDelegationTokenResponse)})
}
