package broker

import (
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/wire"
)

// DescribeDelegationToken, versions 1-3: the tokens that the client may see, with their secrets.
//
//   - Owner, requester and renewers see a token. Others need Describe on it, or DescribeTokens on
//     its owner.
//   - Tokens that were created with another key are left out, because their secrets are unknown
//     here.
//   - delegation.HolderType lets an administrator list the tokens of any user.

func (n *Node) handleDescribeDelegationToken(c *call, req *wire.DescribeDelegationTokenRequest) {
	if !c.mayManageTokens {
		resp := &wire.DescribeDelegationTokenResponse{ErrorCode: wire.DelegationTokenRequestNotAllowed}
		if !n.tokens.Enabled() && delegation.AsksForHolders(req) {
			resp.ErrorCode = wire.DelegationTokenAuthDisabled // `user delete` then has nothing to warn of
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
		return
	}
	caller := delegation.Caller{User: c.userName(), Allowed: c.allowedSilently}
	resp, foreign := n.tokens.Describe(n.image(), caller, req)
	if foreign > 0 && n.permissions.denials.first(n.now(), denial{name: config.TokenKey}) {
		n.log.Warn("delegation tokens were created with another key than this node has, so they are not listed", "tokens", foreign,
			"remedy", "give all brokers and controllers the same "+config.TokenKey)
	}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
