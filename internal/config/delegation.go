package config

import (
	"slices"

	"github.com/millrace/millrace/internal/security/sasl"
)

// TokenKey is the setting that turns delegation tokens on.
const TokenKey = "delegation.token.secret.key"

// warnOfTokens warns of a broker that hands out delegation tokens with which no client can log in.
func (l *loader) warnOfTokens(st *state) {
	takesTokens := func(o Listener) bool {
		if !o.SASL() {
			return false
		}
		set, err := st.scope(o.Name).SASL()
		return err != nil || slices.Contains(set.Mechanisms, sasl.ScramSHA256) || slices.Contains(set.Mechanisms, sasl.ScramSHA512)
	}
	if key := l.set[TokenKey]; key.text != "" && len(st.listeners) > 0 && !slices.ContainsFunc(st.listeners, takesTokens) {
		l.warn("%s: %s: clients cannot log in with delegation tokens, because no listener has SCRAM; add SCRAM-SHA-512 to %s", key.where, TokenKey, mechanisms)
	}
}
