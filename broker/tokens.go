package broker

import (
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The requests for delegation tokens need a connection with a login or a certificate, and not one
// with a token. Only the client's broker knows that, so it forwards no other request. They are
// advertised from meta.GroupLevel on, because a single node rises further only for its first token.

func newTokens(c *config.Config) *delegation.Tokens {
	return delegation.New(sasl.Secret(c.String(config.TokenKey)), c.Int64("delegation.token.expiry.time.ms"), c.Int64("delegation.token.max.lifetime.ms"))
}

// errTokenLevel is the refusal in a cluster whose controller may not know these requests.
var errTokenLevel = &meta.Refusal{Code: wire.UnsupportedVersion, Message: "Delegation tokens need this release on every node of the cluster"}

// refuseTokenRequest is api.before for the requests that change tokens. A request that must not be
// forwarded gets its refusal from the handler of this node.
func (n *Node) refuseTokenRequest(c *call, a *api) bool {
	if !c.mayManageTokens {
		c.refusal = wire.DelegationTokenRequestNotAllowed
	} else if _, ok := meta.NeedLevel(n.image(), meta.TokenLevel); !ok {
		c.refusal = errTokenLevel
	} else {
		return false
	}
	a.handle(n, c)
	return true
}

// proposeForToken lets the quorum decide a request that changes a token. It logs the message of a
// refusal, because the responses have only a code.
func (h *controllerHalf) proposeForToken(c *call, decide func(*meta.Image) ([]meta.Record, error), r responder) {
	build := r.build
	r.build = func(err error) response {
		var refusal *meta.Refusal
		if errors.As(err, &refusal) && h.permissions.denials.first(h.now(), denial{principal: c.caller.Principal, name: refusal.Code.String()}) {
			h.log.Warn("a request for a delegation token was refused", "principal", c.caller.Principal, "err", refusal)
		}
		return build(err)
	}
	if c.trusted { // the request has come to the controller listener without a client's identity
		c.refusal = wire.DelegationTokenRequestNotAllowed
	}
	h.proposeWith(c, oneProposal(func(im *meta.Image, _ int64) ([]meta.Record, error) { return decide(im) }), r)
}

// userName returns the name of the client's principal, for an administrative request.
func (c *call) userName() string {
	if _, name, ok := strings.Cut(c.caller.Principal, ":"); ok {
		return name
	}
	return login.Anonymous.Name
}

// startTokenSweeps starts the removal of expired tokens, unless the node has nothing to do with
// tokens.
func (h *controllerHalf) startTokenSweeps() {
	if h.tokens.Enabled() || h.image().TokenCount() > 0 {
		h.tokenSweeper = delegation.StartSweeper(h.quorum, h.expiryTime, h.config.Duration("delegation.token.expiry.check.interval.ms"))
	}
}
