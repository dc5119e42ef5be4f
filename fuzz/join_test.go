package fuzz

import (
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/security/join"
)

func FuzzJoinToken(f *testing.F) {
	f.Add((&join.Token{Addresses: []string{"localhost:9093", "[::1]:9093"}}).String())
	f.Add((&join.Token{}).String() + "\r\n")
	f.Add(join.Prefix)
	blind.Fuzz(f, JoinToken)
}

func FuzzJoinRequest(f *testing.F) {
	f.Add([]byte(`{"Secret":"MDEyMzQ1Njc4OWFiY2RlZg==","Request":"MAA="}`))
	f.Add([]byte(`{}`))
	blind.Fuzz(f, JoinRequest)
}
