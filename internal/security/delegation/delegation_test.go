package delegation

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// cluster applies decisions at once.
type cluster struct {
	t  *testing.T
	mu sync.Mutex
	im *meta.Image
}

func (c *cluster) apply(records []meta.Record, err error) {
	c.t.Helper()
	if err == nil {
		c.im, err = c.im.Apply(records, c.im.Index()+1)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) Propose(decide func(*meta.Image, int64) ([]meta.Record, error), done func(*meta.Image, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.apply(decide(c.im, 0))
	done(c.im, nil)
}

func (c *cluster) create(ts *Tokens, now, maxLifetime int64) *wire.CreateDelegationTokenResponse {
	c.t.Helper()
	records, resp, err := ts.Create(c.im, now, Caller{User: "alice"}, &wire.CreateDelegationTokenRequest{MaxLifetimeMs: maxLifetime})
	c.apply(records, err)
	return resp
}

// The secret is that of Kafka, so it has the value of RFC 4231, test case 2.
func TestSecretIsTheHMACOfTheID(t *testing.T) {
	got := hex.EncodeToString((&Tokens{key: "Jefe"}).secretOf("what do ya want for nothing?"))
	if !strings.HasPrefix(got, "164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea250554") || len(got) != 128 {
		t.Error(got)
	}
}

func TestTimesOfATokenHaveTheirLimits(t *testing.T) {
	const most = math.MaxInt64
	for _, test := range []struct{ lifetime, maxLifetime, asked, expires, max, period, renewed, expired int64 }{
		{10, 100, -1, 1010, 1100, -1, 1015, 1005},
		{10, 100, 0, 1010, 1100, 0, 1015, 1005},
		{10, 100, 8, 1008, 1008, 2, 1007, 1007},
		{10, 100, most, 1010, 1100, most, 1015, 1100},
		{most, most, most, most, most, most, most, most},
	} {
		c, ts := &cluster{t: t, im: meta.Empty()}, &Tokens{key: "key", lifetime: test.lifetime, maxLifetime: test.maxLifetime}
		token := c.create(ts, 1000, test.asked)
		_, renewed, errRenew := ts.Renew(c.im, 1005, "alice", &wire.RenewDelegationTokenRequest{HMAC: token.HMAC, RenewPeriodMs: test.period})
		_, expired, errExpire := ts.Expire(c.im, 1005, Caller{User: "alice"}, &wire.ExpireDelegationTokenRequest{HMAC: token.HMAC, ExpiryTimePeriodMs: test.period})
		if token.ExpiryTimestampMs != test.expires || token.MaxTimestampMs != test.max || renewed != test.renewed || expired != test.expired {
			t.Errorf("%+v: ends at %d, at most %d; renewed %d, %v; expired %d, %v", test, token.ExpiryTimestampMs, token.MaxTimestampMs, renewed, errRenew, expired, errExpire)
		}
	}
}

func TestLoginNeedsAValidTokenOfThisKey(t *testing.T) {
	c, ts := &cluster{t: t, im: meta.Empty()}, &Tokens{key: "key", lifetime: 10, maxLifetime: 100}
	token := c.create(ts, 1000, 0)
	password := base64.StdEncoding.EncodeToString(token.HMAC)
	for _, test := range []struct {
		node         *Tokens
		id, password string
		now          int64
		why          string
	}{
		{ts, token.TokenID, password, 1010, ""},
		{ts, token.TokenID, password, 1011, "has expired 1 ms ago"},
		{ts, token.TokenID, "wrong", 1000, "wrong secret"},
		{ts, password, token.TokenID, 1000, "does not exist"},
		{&Tokens{key: "other"}, token.TokenID, password, 1000, "another delegation.token.secret.key"},
		{&Tokens{}, token.TokenID, password, 1000, "no delegation.token.secret.key"},
	} {
		for _, m := range []sasl.Scram{sasl.SHA256, sasl.SHA512} {
			client := &sasl.ScramClient{Scram: m, User: test.id, Password: sasl.Secret(test.password), Extension: sasl.TokenExtension}
			server := &sasl.ScramServer{Mechanism: m, LookupToken: func(id string) (sasl.Credential, sasl.Session, error) {
				return test.node.Credential(c.im, m, id, test.now)
			}}
			var message []byte
			var err error
			for done := false; !done && err == nil; {
				if message, err = client.Step(message); err == nil {
					message, done, err = server.Step(message)
				}
			}
			switch {
			case test.why == "":
				if want := (sasl.Session{User: "alice", Expires: 1010, TokenID: token.TokenID}); err != nil || server.Session() != want {
					t.Errorf("%s: %+v, %v", m, server.Session(), err)
				}
			case err == nil || !strings.Contains(err.Error(), test.why) || strings.Contains(err.Error(), password[:20]) || strings.Contains(err.Error(), token.TokenID):
				t.Errorf("%s: %v, want %q without the token", m, err, test.why)
			}
		}
	}
}

func TestTokensOfAnotherKeyAreNeitherShownNorRenewed(t *testing.T) {
	c := &cluster{t: t, im: meta.Empty()}
	old := &Tokens{key: "old", lifetime: 10, maxLifetime: 10}
	ts := &Tokens{key: "new", lifetime: 10, maxLifetime: 10}
	before, after := c.create(old, 0, 0), c.create(ts, 0, 0)
	resp, foreign := ts.Describe(c.im, Caller{User: "alice"}, new(wire.DescribeDelegationTokenRequest))
	if len(resp.Tokens) != 1 || resp.Tokens[0].TokenID != after.TokenID || foreign != 1 {
		t.Errorf("%d tokens, %d of another key", len(resp.Tokens), foreign)
	}
	if _, _, err := ts.Renew(c.im, 0, "alice", &wire.RenewDelegationTokenRequest{HMAC: before.HMAC}); !errors.Is(err, wire.DelegationTokenNotFound) {
		t.Errorf("a renewal: %v", err)
	}
}

func TestSweepsRemoveAllExpiredTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wall := func() int64 { return time.Now().UnixMilli() }
		c, ts := &cluster{t: t, im: meta.Empty()}, &Tokens{key: "key", lifetime: math.MaxInt64, maxLifetime: math.MaxInt64}
		for range 600 { // more than two decisions remove
			c.create(ts, wall(), 1000)
		}
		c.create(ts, wall(), (30 * time.Minute).Milliseconds())
		c.create(ts, wall(), (90 * time.Minute).Milliseconds())
		s := StartSweeper(c, wall, time.Hour)
		after := func(d time.Duration, want int) {
			t.Helper()
			time.Sleep(d) // on the clock of synctest
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			if got := c.im.TokenCount(); got != want {
				t.Errorf("%d tokens are left, want %d", got, want)
			}
		}
		after(firstSweep, 2)
		after(time.Hour, 1)
		s.Stop()
		after(2*time.Hour, 1)
	})
}
