package meta

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/millrace/millrace/wire"
)

// Token is a delegation token without its secret, which the nodes derive from the id. It is
// immutable. Its principals are names of the type User, and its times are ms since 1970.
type Token struct {
	ID string
	// Digest is a hash of the secret. It finds the token for a request that has only the secret,
	// and shows whether a node has the key with which the token was created.
	Digest    wire.UUID
	Owner     string // a login with the token acts as this user
	Requester string // the user that has created the token
	Renewers  []string
	Issued    int64
	Expires   int64 // last valid moment; at most Max
	Max       int64 // time at which renewals end
}

// Expired reports whether the token has ended before now.
func (t *Token) Expired(now int64) bool { return t.Expires < now }

// String prints the token without its digest.
func (t *Token) String() string {
	return fmt.Sprintf("token %q owner=%q requester=%q renewers=%q issued=%d expires=%d max=%d",
		t.ID, t.Owner, t.Requester, t.Renewers, t.Issued, t.Expires, t.Max)
}

// TokenRecord adds a delegation token, or replaces that with the same id.
type TokenRecord struct {
	Token Token
}

// RemoveTokenRecord removes a delegation token.
type RemoveTokenRecord struct {
	ID string
}

func (TokenRecord) kind() kind       { return kindToken }
func (RemoveTokenRecord) kind() kind { return kindRemoveToken }

func (t *Token) append(dst []byte) []byte {
	dst = append(appendString(dst, t.ID), t.Digest[:]...)
	dst = appendString(appendString(dst, t.Owner), t.Requester)
	dst = binary.AppendUvarint(dst, uint64(len(t.Renewers)))
	for _, name := range t.Renewers {
		dst = appendString(dst, name)
	}
	return appendVarints(dst, t.Issued, t.Expires, t.Max)
}

func (d *decoder) token() Token {
	t := Token{ID: d.string(), Digest: d.uuid(), Owner: d.string(), Requester: d.string()}
	for n := d.length(1); n > 0 && d.err == nil; n-- {
		t.Renewers = append(t.Renewers, d.string())
	}
	t.Issued = d.int64()
	t.Expires = d.int64()
	t.Max = d.int64()
	return t
}

// tokenState is the part of an image with the delegation tokens.
type tokenState struct {
	byID      sorted[string, *Token]
	byDigest  sorted[wire.UUID, *Token]
	requested sorted[string, int] // number of tokens, by requester
}

// Token returns the delegation token with that id, or nil. It may have expired.
func (im *Image) Token(id string) *Token {
	t, _ := getKey(im.tokens.byID, id)
	return t
}

// TokenByDigest returns the delegation token with that digest, or nil. It may have expired.
func (im *Image) TokenByDigest(digest wire.UUID) *Token {
	t, _ := getKey(im.tokens.byDigest, digest)
	return t
}

// EachToken calls f for every delegation token, ordered by id, until f returns false.
func (im *Image) EachToken(f func(*Token) bool) {
	im.tokens.byID.each(func(_ string, t *Token) bool { return f(t) })
}

// TokenCount returns the number of delegation tokens, including expired ones that are not removed.
func (im *Image) TokenCount() int { return im.tokens.byID.count }

func (s *tokenState) put(t Token) error {
	if other, ok := getKey(s.byDigest, t.Digest); ok && other.ID != t.ID {
		return fmt.Errorf("the delegation tokens %q and %q have the same digest", other.ID, t.ID)
	}
	if old, ok := getKey(s.byID, t.ID); ok {
		s.unindex(old)
	}
	count, _ := getKey(s.requested, t.Requester)
	s.byID = withKey(s.byID, t.ID, &t)
	s.byDigest = withKey(s.byDigest, t.Digest, &t)
	s.requested = withKey(s.requested, t.Requester, count+1)
	return nil
}

func (s *tokenState) remove(id string) error {
	t, ok := getKey(s.byID, id)
	if !ok {
		return fmt.Errorf("no delegation token has the id %q", id)
	}
	s.unindex(t)
	s.byID = withoutKey(s.byID, id)
	return nil
}

// unindex removes a token from byDigest and requested.
func (s *tokenState) unindex(t *Token) {
	s.byDigest = withoutKey(s.byDigest, t.Digest)
	if count, _ := getKey(s.requested, t.Requester); count > 1 {
		s.requested = withKey(s.requested, t.Requester, count-1)
	} else {
		s.requested = withoutKey(s.requested, t.Requester)
	}
}

// Limits of delegation tokens. Each user may create tokens without an ACL, so one user must not be
// able to take all.
const (
	maxTokens            = 50_000
	maxTokensOfRequester = 10_000
	maxTokenRenewers     = 50
	maxTokenNames        = 2048 // bytes of owner, requester and renewers together
	// maxTokensRemoved limits the time for which one decision occupies the controller.
	maxTokensRemoved = 256
)

// CreateToken returns the records that add a delegation token. At a limit, tokens that have expired
// before t.Issued make room for it.
func CreateToken(im *Image, t Token) ([]Record, error) {
	records, ok := NeedLevel(im, TokenLevel)
	if !ok {
		return nil, refused(wire.UnsupportedVersion, "Delegation tokens need this release on every node of the cluster; upgrade the others first")
	}
	size := len(t.Owner) + len(t.Requester)
	for _, name := range t.Renewers {
		size += len(name)
	}
	switch {
	case len(t.Renewers) > maxTokenRenewers:
		return nil, refused(wire.PolicyViolation, "The token has %d renewers, and %d are allowed", len(t.Renewers), maxTokenRenewers)
	case size > maxTokenNames:
		return nil, refused(wire.PolicyViolation, "The names of owner, requester and renewers have %d bytes, and %d are allowed", size, maxTokenNames)
	case im.Token(t.ID) != nil || im.TokenByDigest(t.Digest) != nil:
		return nil, refused(wire.DuplicateResource, "A token with this id exists")
	}
	var room []Record
	if count, _ := getKey(im.tokens.requested, t.Requester); count >= maxTokensOfRequester {
		if room = removeTokens(im, func(o *Token) bool { return o.Requester == t.Requester && o.Expired(t.Issued) }); room == nil {
			return nil, refused(wire.PolicyViolation, "The requester has %d tokens, and no more are allowed; expire those that are not needed", count)
		}
	} else if im.TokenCount() >= maxTokens {
		if room = RemoveExpiredTokens(im, t.Issued); room == nil {
			return nil, refused(wire.PolicyViolation, "The cluster has %d tokens, and no more are allowed; expire those that are not needed", maxTokens)
		}
	}
	return append(append(records, room...), TokenRecord{t}), nil
}

// RenewToken returns the record with which a token of the image ends at the time until, or at its
// maximum if that is earlier. expires is the new end. As in Kafka, an expired token is refused
// before a user that may not renew it.
func RenewToken(t *Token, user string, now, until int64) (_ []Record, expires int64, _ error) {
	switch {
	case t.Expired(now):
		return nil, 0, wire.DelegationTokenExpired
	case !t.renewableBy(user):
		return nil, 0, wire.DelegationTokenOwnerMismatch
	}
	next := *t
	next.Expires = min(until, t.Max)
	return []Record{TokenRecord{next}}, next.Expires, nil
}

// ExpireToken is RenewToken for a request to expire a token. A time before now removes the token,
// also if it has expired.
func ExpireToken(t *Token, user string, now, until int64) (_ []Record, expires int64, _ error) {
	switch {
	case !t.renewableBy(user):
		return nil, 0, wire.DelegationTokenOwnerMismatch
	case until < now:
		return []Record{RemoveTokenRecord{t.ID}}, now, nil
	}
	return RenewToken(t, user, now, until)
}

func (t *Token) renewableBy(user string) bool {
	return user == t.Owner || slices.Contains(t.Renewers, user)
}

// RemoveExpiredTokens returns the records that remove expired delegation tokens. It may leave some
// for a further call.
func RemoveExpiredTokens(im *Image, now int64) []Record {
	return removeTokens(im, func(t *Token) bool { return t.Expired(now) })
}

func removeTokens(im *Image, matches func(*Token) bool) (records []Record) {
	im.EachToken(func(t *Token) bool {
		if matches(t) {
			records = append(records, RemoveTokenRecord{t.ID})
		}
		return len(records) < maxTokensRemoved
	})
	return records
}
