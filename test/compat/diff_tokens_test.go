//go:build compat

package compat

import (
	"bufio"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
)

// tokenKeys lists the APIs whose permissions the conversation delegationTokens compares.
var tokenKeys = []int16{38, 39, 40, 41}

// tokenTalk is a conversation about delegation tokens. It records the label of a token in place of
// its id and secret, and times as minutes since the start of the conversation.
type tokenTalk struct {
	*talk
	began  int64             // ms since 1970
	labels map[string]string // labels by id and by secret
}

func newTokenTalk(c *talk) *tokenTalk {
	return &tokenTalk{c, time.Now().UnixMilli(), map[string]string{}}
}

// minutes rounds a time down to tens of minutes. It leaves the values that stand for no time.
func (c *tokenTalk) minutes(times ...*int64) {
	for _, at := range times {
		if *at > aTime {
			*at = 1_000_000 + (*at-c.began)/600_000*10
		}
	}
}

// exchange sends a request, and records the response after mask has changed it.
func (c *tokenTalk) exchange(cl *speaker, label string, version int16, req kmsg.Request, mask func(kmsg.Response)) {
	p := cl.begin(label, version, req)
	resp, _, err := p.read()
	if err != nil {
		cl.close()
		p.exchange.lines = []line{{"answer", reason(err)}}
		return
	}
	mask(resp)
	p.exchange.lines = c.ids.flatten(resp)
}

func splitPrincipal(principal string) (kind, name string) {
	kind, name, _ = strings.Cut(principal, ":")
	return kind, name
}

// create asks for a token, and waits until the broker knows it. An empty owner is the client.
func (c *tokenTalk) create(cl *speaker, label string, version int16, maxLifetime int64, owner string, renewers ...string) (token kmsg.CreateDelegationTokenResponse) {
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.MaxLifetimeMillis = maxLifetime
	if owner != "" {
		kind, name := splitPrincipal(owner)
		req.OwnerPrincipalType, req.OwnerPrincipalName = &kind, &name
	}
	for _, renewer := range renewers {
		kind, name := splitPrincipal(renewer)
		req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: kind, PrincipalName: name})
	}
	c.exchange(cl, label, version, req, func(resp kmsg.Response) {
		r := resp.(*kmsg.CreateDelegationTokenResponse)
		token = *r
		if r.ErrorCode == 0 {
			c.labels[r.TokenID] = fmt.Sprintf("%s, v%d", label, version)
			c.labels[string(r.HMAC)] = c.labels[r.TokenID]
			r.TokenID, r.HMAC = fmt.Sprint(len(r.TokenID), " characters"), []byte{byte(len(r.HMAC))}
		}
		c.minutes(&r.IssueTimestamp, &r.ExpiryTimestamp, &r.MaxTimestamp)
	})
	if token.TokenID != "" {
		c.await(token.TokenID, func(d *kmsg.DescribeDelegationTokenResponseTokenDetail) bool { return d != nil })
	}
	return token
}

// await waits for a state of a token. ready gets nil if the broker does not list it.
func (c *tokenTalk) await(id string, ready func(*kmsg.DescribeDelegationTokenResponseTokenDetail) bool) {
	until(c.speaker, "the token", 3, kmsg.NewPtrDescribeDelegationTokenRequest(), func(r *kmsg.DescribeDelegationTokenResponse) bool {
		if i := slices.IndexFunc(r.TokenDetails, func(d kmsg.DescribeDelegationTokenResponseTokenDetail) bool { return d.TokenID == id }); i >= 0 {
			return ready(&r.TokenDetails[i])
		}
		return ready(nil)
	})
}

func (c *tokenTalk) renew(cl *speaker, label string, version int16, secret []byte, period int64) {
	c.exchange(cl, label, version, &kmsg.RenewDelegationTokenRequest{HMAC: secret, RenewTimeMillis: period}, func(resp kmsg.Response) {
		c.minutes(&resp.(*kmsg.RenewDelegationTokenResponse).ExpiryTimestamp)
	})
}

func (c *tokenTalk) expire(cl *speaker, label string, version int16, secret []byte, period int64) {
	c.exchange(cl, label, version, &kmsg.ExpireDelegationTokenRequest{HMAC: secret, ExpiryPeriodMillis: period}, func(resp kmsg.Response) {
		c.minutes(&resp.(*kmsg.ExpireDelegationTokenResponse).ExpiryTimestamp)
	})
}

// describe lists tokens. Nil owners stand for all.
func (c *tokenTalk) describe(cl *speaker, label string, version int16, owners []string) {
	req := kmsg.NewPtrDescribeDelegationTokenRequest()
	if owners != nil {
		req.Owners = []kmsg.DescribeDelegationTokenRequestOwner{}
	}
	for _, owner := range owners {
		kind, name := splitPrincipal(owner)
		req.Owners = append(req.Owners, kmsg.DescribeDelegationTokenRequestOwner{PrincipalType: kind, PrincipalName: name})
	}
	c.exchange(cl, label, version, req, func(resp kmsg.Response) {
		all := resp.(*kmsg.DescribeDelegationTokenResponse).TokenDetails
		for i := range all {
			d := &all[i]
			d.TokenID, d.HMAC = c.labels[d.TokenID], []byte(checksum(c.labels[string(d.HMAC)])[:2])
			c.minutes(&d.IssueTimestamp, &d.ExpiryTimestamp, &d.MaxTimestamp)
		}
		slices.SortFunc(all, func(a, b kmsg.DescribeDelegationTokenResponseTokenDetail) int {
			return strings.Compare(a.TokenID, b.TokenID)
		})
	})
}

// all sends each of the four requests.
func (c *tokenTalk) all(cl *speaker, label string, secret []byte) {
	c.create(cl, label, 3, -1, "")
	c.renew(cl, label, 2, secret, -1)
	c.expire(cl, label, 2, secret, time.Hour.Milliseconds())
	c.describe(cl, label, 3, []string{"User:CN=client"})
}

// overTLS returns a speaker on another listener.
func (c *tokenTalk) overTLS(listener string, config *tls.Config) *speaker {
	conn, err := tls.Dial("tcp", c.side.listeners[listener], config)
	if err != nil {
		panic(stop("cannot connect: " + err.Error()))
	}
	cl := c.as(listener)
	cl.conn, cl.in = conn, bufio.NewReader(conn)
	return cl
}

// tokensInPlaintext sends the requests for delegation tokens without a login.
func tokensInPlaintext(talk *talk) {
	newTokenTalk(talk).all(talk.speaker, "without a login", []byte("secret"))
}

// delegationTokens creates, renews, lists and expires tokens, and logs in with them.
func delegationTokens(talk *talk, s *issuers) {
	const hour = 3_600_000
	c, poor := newTokenTalk(talk), talk.as("poor")
	c.grant()
	c.each(kmsg.CreateDelegationToken, func(v int16) { c.create(c.speaker, "of main", v, -1, "", "User:other") })
	own := c.create(poor, "of poor", 3, 48*hour, "User:poor")
	c.create(c.speaker, "with a short life", 3, hour, "")
	c.create(c.speaker, "with the longest life", 3, math.MaxInt64, "User:")
	renewable := c.create(c.speaker, "that poor renews", 3, 0, "User:app", "User:poor", "User:other")
	foreign := c.create(c.speaker, "for app", 3, 0, "User:app")
	c.create(c.speaker, "with a group as renewer", 3, -1, "", "Group:ops")
	c.create(poor, "for app, without rights", 3, -1, "User:app", "Group:ops")

	c.each(kmsg.DescribeDelegationToken, func(v int16) { c.describe(poor, "without rights", v, nil) })
	for _, owners := range [][]string{nil, {}, {"User:app"}, {"User:other", "User:poor"}, {"Group:app"}} {
		c.describe(c.speaker, fmt.Sprintf("of %#v", owners), 3, owners)
	}
	for i, right := range []kmsg.CreateACLsRequestCreation{
		aclOf(meta.ACLDelegationToken, meta.LiteralPattern, foreign.TokenID, meta.OpDescribe, meta.Allow),
		aclOf(meta.ACLUser, meta.LiteralPattern, "User:app", meta.OpDescribeTokens, meta.Allow),
		aclOf(meta.ACLUser, meta.LiteralPattern, "app", meta.OpAll, meta.Allow),
		aclOf(meta.ACLCluster, meta.LiteralPattern, meta.ClusterName, meta.OpAll, meta.Allow),
		aclOf(meta.ACLUser, meta.LiteralPattern, "User:app", meta.OpCreateTokens, meta.Allow),
	} {
		c.grant()
		c.grant(right)
		label := fmt.Sprintf("with right %d, %s on %s", i, right.Operation, right.ResourceType)
		c.describe(poor, label, 3, []string{"User:app"})
		c.renew(poor, label, 2, foreign.HMAC, -1)
		if requested := c.create(poor, label, 3, -1, "User:app"); requested.ErrorCode == 0 {
			c.renew(poor, "as its requester", 2, requested.HMAC, -1)
		}
	}
	c.grant()

	for _, period := range []int64{-1, 0, 2 * hour, 100 * hour} {
		c.each(kmsg.RenewDelegationToken, func(v int16) { c.renew(poor, fmt.Sprint("by ", period), v, own.HMAC, period) })
	}
	for _, period := range []int64{math.MaxInt64, 30 * hour, 2 * hour} {
		c.each(kmsg.ExpireDelegationToken, func(v int16) { c.expire(poor, fmt.Sprint("after ", period), v, own.HMAC, period) })
	}
	c.renew(poor, "as a renewer", 2, renewable.HMAC, hour)
	c.expire(c.speaker, "as a super user", 2, own.HMAC, -1)
	for _, secret := range []string{"", "unknown"} {
		c.renew(poor, "with the secret "+secret, 2, []byte(secret), -1)
		c.expire(poor, "with the secret "+secret, 2, []byte(secret), -1)
	}

	login := func(m sasl.Scram, id string, secret []byte) sasl.Client {
		return &sasl.ScramClient{Scram: m, User: id, Password: sasl.Secret(base64.StdEncoding.EncodeToString(secret)), Extension: sasl.TokenExtension}
	}
	for _, m := range []sasl.Scram{sasl.SHA256, sasl.SHA512} {
		c.attempt("with a token", s, login(m, own.TokenID, own.HMAC))
		c.attempt("with the secret of another token", s, login(m, own.TokenID, foreign.HMAC))
		c.attempt("with an unknown token", s, login(m, "unknown", own.HMAC))
	}
	delegated := c.overTLS("LOGIN", &tls.Config{RootCAs: s.authority.Roots})
	if err := sasl.Login(delegated.conn, login(sasl.SHA512, own.TokenID, own.HMAC)); err != nil {
		panic(stop("the token does not log in: " + err.Error()))
	}
	c.all(delegated, "after a login with a token", own.HMAC)
	text, err := s.authority.Issue(pkix.Name{CommonName: "client"}, nil, time.Now())
	certificate, errPair := tls.X509KeyPair(text, text)
	if err != nil || errPair != nil {
		panic(stop(fmt.Sprint("no certificate: ", err, errPair)))
	}
	c.all(c.overTLS("CERTIFICATE", &tls.Config{RootCAs: s.authority.Roots, Certificates: []tls.Certificate{certificate}}), "with a certificate", own.HMAC)

	c.expire(poor, "at once", 2, renewable.HMAC, 0)
	c.await(renewable.TokenID, func(d *kmsg.DescribeDelegationTokenResponseTokenDetail) bool {
		return d.ExpiryTimestamp < time.Now().UnixMilli()
	})
	c.renew(poor, "after its end", 2, renewable.HMAC, -1)
	c.expire(poor, "after its end", 2, renewable.HMAC, hour)
	c.attempt("with an expired token", s, login(sasl.SHA512, renewable.TokenID, renewable.HMAC))
	c.expire(poor, "removal after its end", 2, renewable.HMAC, -1)
	c.await(renewable.TokenID, func(d *kmsg.DescribeDelegationTokenResponseTokenDetail) bool { return d == nil })
	c.renew(poor, "after its removal", 2, renewable.HMAC, -1)
	c.create(c.speaker, "for a group", 3, -1, "Group:ops")
}
