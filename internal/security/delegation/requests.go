package delegation

import (
	"crypto/hmac"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// userType is the type of all principals of a token.
const userType = "User"

// Kafka lets only the owner and the renewers of a token end it, so nobody can end the tokens of a
// deleted user. These two values extend its requests for a user with Alter on the cluster. That user
// could give itself any ACL anyway.
const (
	// HolderType is a type of principal in a request to describe tokens. It asks for all tokens that
	// the user owns or has requested. They are listed without their secrets.
	HolderType = "MillraceHolder"
	// RevokePeriod is the period of a request to expire a token that has the token's id in place of
	// its secret.
	RevokePeriod = math.MinInt64 + 48
)

// Caller is the client of a request.
type Caller struct {
	User    string // name of its principal
	Allowed func(op meta.ACLOperation, on meta.ACLResource, name string) bool
}

// errDisabled has a message for the log. The responses of these APIs have only a code.
var errDisabled = &meta.Refusal{Code: wire.DelegationTokenAuthDisabled, Message: "This node has no " + keySetting + ", and all brokers and controllers need it"}

// ownerOf returns the principal for which a request asks a token.
func ownerOf(req *wire.CreateDelegationTokenRequest, requester string) (kind, name string) {
	if req.OwnerPrincipalName.Value == "" {
		return userType, requester
	}
	return req.OwnerPrincipalType.Value, req.OwnerPrincipalName.Value
}

// Create decides a request for a new token. The response applies when the records are committed.
// now is in ms since 1970, here and in the other decisions.
func (ts *Tokens) Create(
	im *meta.Image, now int64, c Caller, req *wire.CreateDelegationTokenRequest,
) ([]meta.Record, *wire.CreateDelegationTokenResponse, error) {
	kind, owner := ownerOf(req, c.User)
	switch {
	case (kind != userType || owner != c.User) && !c.Allowed(meta.OpCreateTokens, meta.ACLUser, kind+":"+owner):
		return nil, nil, wire.DelegationTokenAuthorizationFailed
	// A login acts as User:NAME, so the permission for an owner of another type must not give a
	// token.
	case kind != userType, slices.ContainsFunc(req.Renewers, func(r wire.CreateDelegationTokenRequestRenewer) bool { return r.PrincipalType != userType }):
		return nil, nil, wire.InvalidPrincipalType
	case !ts.Enabled():
		return nil, nil, errDisabled
	}
	t := meta.Token{ID: wire.NewUUID(rand.Uint64).String(), Owner: owner, Requester: c.User, Issued: now}
	t.Max = deadline.After(now, atMost(req.MaxLifetimeMs, ts.maxLifetime))
	t.Expires = min(deadline.After(now, ts.lifetime), t.Max)
	for i := range req.Renewers {
		t.Renewers = append(t.Renewers, req.Renewers[i].PrincipalName)
	}
	secret := ts.secretOf(t.ID)
	t.Digest = digestOf(secret)
	records, err := meta.CreateToken(im, t)
	if err != nil {
		return nil, nil, err
	}
	resp := CreateResponse(req, c.User, wire.None)
	resp.IssueTimestampMs = t.Issued
	resp.ExpiryTimestampMs = t.Expires
	resp.MaxTimestampMs = t.Max
	resp.TokenID = t.ID
	resp.HMAC = secret
	return records, resp, nil
}

// AddSecret adds the secret to the response for a created token. A node with another key than the
// token cannot do that, and turns the response into an error.
func (ts *Tokens) AddSecret(im *meta.Image, resp *wire.CreateDelegationTokenResponse) {
	if resp.ErrorCode != wire.None {
		return
	}
	secret := ts.secretOf(resp.TokenID)
	if t := im.Token(resp.TokenID); !ts.Enabled() || (t != nil && t.Digest != digestOf(secret)) {
		resp.ErrorCode = wire.DelegationTokenAuthDisabled
		return
	}
	resp.HMAC = secret
}

// atMost returns the period that a client has asked for, or the limit if that is 0 or less.
func atMost(asked, limit int64) int64 {
	if asked <= 0 {
		return limit
	}
	return min(asked, limit)
}

// CreateResponse returns a response without a token.
func CreateResponse(req *wire.CreateDelegationTokenRequest, requester string, code wire.Code) *wire.CreateDelegationTokenResponse {
	none := NoTime(code)
	resp := &wire.CreateDelegationTokenResponse{ErrorCode: code, TokenRequesterPrincipalType: userType, TokenRequesterPrincipalName: requester,
		IssueTimestampMs: none, ExpiryTimestampMs: none, MaxTimestampMs: none, HMAC: []byte{}}
	resp.PrincipalType, resp.PrincipalName = ownerOf(req, requester)
	return resp
}

// NoTime returns the times in a response with an error. Kafka's brokers write -1, and its
// controllers 0.
func NoTime(code wire.Code) int64 {
	switch code {
	case wire.DelegationTokenRequestNotAllowed, wire.DelegationTokenAuthorizationFailed, wire.InvalidPrincipalType:
		return -1
	}
	return 0
}

// Renew decides a request to renew a token. expires is its new end.
func (ts *Tokens) Renew(im *meta.Image, now int64, user string, req *wire.RenewDelegationTokenRequest) (_ []meta.Record, expires int64, _ error) {
	t, err := ts.find(im, req.HMAC)
	if err != nil {
		return nil, 0, err
	}
	return meta.RenewToken(t, user, now, deadline.After(now, atMost(req.RenewPeriodMs, ts.lifetime)))
}

// Expire decides a request to expire a token. As in Kafka, the new end may be later than the old.
func (ts *Tokens) Expire(im *meta.Image, now int64, c Caller, req *wire.ExpireDelegationTokenRequest) (_ []meta.Record, expires int64, _ error) {
	if req.ExpiryTimePeriodMs == RevokePeriod {
		records, err := revoke(im, c, string(req.HMAC))
		return records, now, err
	}
	t, err := ts.find(im, req.HMAC)
	if err != nil {
		return nil, 0, err
	}
	return meta.ExpireToken(t, c.User, now, deadline.After(now, req.ExpiryTimePeriodMs))
}

func revoke(im *meta.Image, c Caller, id string) ([]meta.Record, error) {
	if !c.administers() {
		return nil, wire.DelegationTokenAuthorizationFailed
	}
	t := im.Token(id)
	if t == nil {
		return nil, wire.DelegationTokenNotFound
	}
	return []meta.Record{meta.RemoveTokenRecord{ID: t.ID}}, nil
}

func (c Caller) administers() bool {
	return c.Allowed(meta.OpAlter, meta.ACLCluster, meta.ClusterName)
}

// AsksForHolders reports whether a request has a principal of HolderType.
func AsksForHolders(req *wire.DescribeDelegationTokenRequest) bool {
	return slices.ContainsFunc(req.Owners, func(o wire.DescribeDelegationTokenRequestOwner) bool { return o.PrincipalType == HolderType })
}

// find returns the token that has a secret under the key of this node.
func (ts *Tokens) find(im *meta.Image, secret []byte) (*meta.Token, error) {
	if !ts.Enabled() {
		return nil, errDisabled
	}
	t := im.TokenByDigest(digestOf(secret))
	if t == nil || !hmac.Equal(secret, ts.secretOf(t.ID)) {
		return nil, wire.DelegationTokenNotFound
	}
	return t, nil
}

// Describe returns the tokens that the client may see, with their secrets. foreign is the number of
// further ones that were created with another key. Its time grows with the number of all tokens.
func (ts *Tokens) Describe(im *meta.Image, c Caller, req *wire.DescribeDelegationTokenRequest) (resp *wire.DescribeDelegationTokenResponse, foreign int) {
	resp = new(wire.DescribeDelegationTokenResponse)
	resp.Default()
	if !ts.Enabled() {
		resp.ErrorCode = wire.DelegationTokenAuthDisabled
		return resp, 0
	}
	asked, holders := map[string]bool{}, map[string]bool{}
	for _, o := range req.Owners {
		switch o.PrincipalType {
		case userType:
			asked[o.PrincipalName] = true
		case HolderType:
			holders[o.PrincipalName] = true
		}
	}
	if len(holders) > 0 && !c.administers() {
		resp.ErrorCode = wire.DelegationTokenAuthorizationFailed
		return resp, 0
	}
	im.EachToken(func(t *meta.Token) bool {
		if holders[t.Owner] || holders[t.Requester] {
			describe(resp.AddToken(), t, []byte{})
			return true
		}
		// As in Kafka, the list of owners also selects by requester and renewers.
		if (req.Owners != nil && !involves(t, func(user string) bool { return asked[user] })) || !c.maySee(t) {
			return true
		}
		if secret, ok := ts.ownSecret(t); ok {
			describe(resp.AddToken(), t, secret)
		} else {
			foreign++
		}
		return true
	})
	return resp, foreign
}

// involves reports whether the owner, the requester or a renewer of a token matches.
func involves(t *meta.Token, matches func(user string) bool) bool {
	return matches(t.Owner) || matches(t.Requester) || slices.ContainsFunc(t.Renewers, matches)
}

func (c Caller) maySee(t *meta.Token) bool {
	return involves(t, func(user string) bool { return user == c.User }) ||
		c.Allowed(meta.OpDescribe, meta.ACLDelegationToken, t.ID) || c.Allowed(meta.OpDescribeTokens, meta.ACLUser, userType+":"+t.Owner)
}

func describe(x *wire.DescribeDelegationTokenResponseToken, t *meta.Token, secret []byte) {
	x.PrincipalType = userType
	x.PrincipalName = t.Owner
	x.TokenRequesterPrincipalType = userType
	x.TokenRequesterPrincipalName = t.Requester
	x.IssueTimestamp = t.Issued
	x.ExpiryTimestamp = t.Expires
	x.MaxTimestamp = t.Max
	x.TokenID = t.ID
	x.HMAC = secret
	for _, name := range t.Renewers {
		r := x.AddRenewer()
		r.PrincipalType, r.PrincipalName = userType, name
	}
}
