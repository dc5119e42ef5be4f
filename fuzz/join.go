package fuzz

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/security/join"
)

// JoinToken parses any text as a join token. Written again, it must be the same token.
func JoinToken(t T, text string) {
	defer budget(t, len(text), 1<<20)()
	token, err := join.Parse(text)
	if err != nil {
		if len(err.Error()) > 200 {
			t.Fatalf("the error has %d bytes", len(err.Error()))
		}
		return
	}
	again, err := join.Parse(token.String())
	if err != nil || again.Authority != token.Authority || again.Secret != token.Secret || !slices.Equal(again.Addresses, token.Addresses) {
		t.Fatalf("%q is read as another token after it was written: %v", text, err)
	}
}

// JoinRequest sends any request of a new node. There is no token, so none may get a certificate.
func JoinRequest(t T, request []byte) {
	defer budget(t, len(request), 1<<20)()
	i := &join.Issuer{Authority: "none", Invitations: "none/join-"}
	response, refused, err := i.Respond(request, netip.MustParseAddr("127.0.0.1"), time.Now())
	if err == nil && (refused == "" || strings.Contains(string(response), "Chain")) {
		t.Fatalf("%q gets the response %s", request, response)
	}
}
