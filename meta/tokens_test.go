package meta

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

func testToken(id, requester string, expires int64) Token {
	sum := sha256.Sum256([]byte(id))
	return Token{ID: id, Digest: wire.UUID(sum[:16]), Owner: "owner", Requester: requester, Renewers: []string{"renewer"},
		Issued: 100, Expires: expires, Max: 900}
}

func afterTokenRecords(t *testing.T, im *Image, records []Record) *Image {
	t.Helper()
	im, err := im.Apply(records, im.Index()+1)
	if err != nil {
		t.Fatal(err)
	}
	return im
}

func TestLifeOfAToken(t *testing.T) {
	token := testToken("a", "requester", 200)
	records, err := CreateToken(Empty(), token)
	if err != nil {
		t.Fatal(err)
	}
	im := afterTokenRecords(t, Empty(), records)
	if im.Level() != TokenLevel {
		t.Errorf("a single node with a token has level %d", im.Level())
	}
	if _, err := CreateToken(im, token); !errors.Is(err, wire.DuplicateResource) {
		t.Errorf("the same id again: %v", err)
	}
	type change = func(*Token, string, int64, int64) ([]Record, int64, error)
	for i, test := range []struct {
		change              change
		user                string
		now, until, expires int64
		err                 error
		removed             bool
	}{
		{RenewToken, "owner", 200, 300, 300, nil, false},
		{RenewToken, "renewer", 150, 1000, 900, nil, false},
		{RenewToken, "requester", 150, 300, 0, wire.DelegationTokenOwnerMismatch, false},
		{RenewToken, "requester", 201, 300, 0, wire.DelegationTokenExpired, false},
		{ExpireToken, "renewer", 150, 150, 150, nil, false},
		{ExpireToken, "requester", 201, 0, 0, wire.DelegationTokenOwnerMismatch, false},
		{ExpireToken, "owner", 201, 300, 0, wire.DelegationTokenExpired, false},
		{ExpireToken, "owner", 201, 200, 201, nil, true},
	} {
		records, expires, err := test.change(im.TokenByDigest(token.Digest), test.user, test.now, test.until)
		if expires != test.expires || !errors.Is(err, test.err) || (err != nil) != (records == nil) {
			t.Fatalf("row %d: %v, ends at %d, %v", i, records, expires, err)
		}
		next := afterTokenRecords(t, im, records)
		got := next.Token("a")
		if count, _ := getKey(next.tokens.requested, "requester"); (got == nil) != test.removed || got != next.TokenByDigest(token.Digest) || count != next.TokenCount() {
			t.Fatalf("row %d leaves %v, and counts %d", i, got, count)
		}
		if got != nil && err == nil && got.Expires != expires {
			t.Errorf("row %d leaves %v", i, got)
		}
	}
	back, err := DecodeSnapshot(im.AppendSnapshot(nil))
	if err != nil || back.String() != im.String() || back.TokenByDigest(token.Digest) == nil || !strings.Contains(im.String(), `token "a"`) {
		t.Errorf("after a snapshot: %v\n%s", err, back)
	}
}

func TestTokensWaitForTheLevelOfTheCluster(t *testing.T) {
	im := afterTokenRecords(t, Empty(), []Record{FeatureLevelRecord{LevelFeature, TokenLevel - 1}, NodeRecord{Node{ID: 1}}, NodeRecord{Node{ID: 2}}})
	if _, err := CreateToken(im, testToken("a", "r", 200)); !errors.Is(err, wire.UnsupportedVersion) {
		t.Errorf("a cluster with an older node: %v", err)
	}
}

func TestLimitsOfTokens(t *testing.T) {
	wide, many := testToken("wide", "r", 200), testToken("many", "r", 200)
	wide.Owner, many.Renewers = strings.Repeat("o", maxTokenNames), make([]string, maxTokenRenewers+1)
	for _, token := range []Token{wide, many} {
		if _, err := CreateToken(Empty(), token); !errors.Is(err, wire.PolicyViolation) {
			t.Errorf("%s: %v", token.ID, err)
		}
	}
	records := []Record{FeatureLevelRecord{LevelFeature, TokenLevel}}
	for i := range maxTokensRemoved + 1 {
		records = append(records, TokenRecord{testToken(fmt.Sprint(i), "busy", 200)})
	}
	im := afterTokenRecords(t, Empty(), append(records, TokenRecord{testToken("early", "other", 150)}))
	// The counts stand for further tokens, which take a second to add.
	ofRequester, ofCluster := *im, *im
	ofRequester.tokens.requested = withKey(im.tokens.requested, "busy", maxTokensOfRequester)
	ofCluster.tokens.byID.count = maxTokens
	for i, test := range []struct {
		im        *Image
		requester string
		now       int64
		records   int // 0: refused
	}{
		{&ofRequester, "busy", 200, 0},
		{&ofRequester, "other", 200, 1},
		{&ofRequester, "busy", 201, maxTokensRemoved + 1},
		{&ofCluster, "new", 150, 0},
		{&ofCluster, "new", 151, 2},
	} {
		token := testToken("new", test.requester, 500)
		token.Issued = test.now
		if records, err := CreateToken(test.im, token); len(records) != test.records || errors.Is(err, wire.PolicyViolation) != (test.records == 0) {
			t.Errorf("row %d: %d records, %v", i, len(records), err)
		}
	}
}
