package accesscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/security/delegation"
)

// userToken is a delegation token of a user that is deleted.
type userToken struct {
	ID      string    `json:"id"`
	Owner   string    `json:"owner"`
	Expires time.Time `json:"expires"`
	Ended   bool      `json:"ended"`
}

// findTokens lists the tokens that the users own or have requested. If the cluster does not list them,
// that is an error only for a command that has to end them.
func (p *userDeletions) findTokens(ctx context.Context, cl *client.Cluster) error {
	request := kmsg.NewPtrDescribeDelegationTokenRequest()
	names := map[string]bool{}
	for _, u := range p.Users {
		names[u.Name] = true
		for _, kind := range []string{delegation.HolderType, "User"} { // Kafka and release 0.4.0 know only the second
			request.Owners = append(request.Owners, kmsg.DescribeDelegationTokenRequestOwner{PrincipalType: kind, PrincipalName: u.Name})
		}
	}
	response, err := request.RequestWith(ctx, cl.Raw)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	switch {
	case errors.Is(err, kerr.DelegationTokenAuthDisabled):
		return nil
	case err != nil && p.endsTokens:
		return cli.NewFailure(cli.Explain(err).Exit, "tokens_unknown", fmt.Sprint("cannot list the delegation tokens: ", err),
			"log in with a password or a certificate, as a user with Alter on the cluster")
	case err != nil:
		cli.Tell("warning: the users may have delegation tokens that stay valid; they cannot be listed: %v", err)
		return nil
	}
	p.Tokens = nil
	for _, t := range response.TokenDetails {
		if names[t.PrincipalName] || names[t.TokenRequesterPrincipalName] {
			p.Tokens = append(p.Tokens, userToken{ID: t.TokenID, Owner: t.PrincipalName, Expires: time.UnixMilli(min(t.ExpiryTimestamp, lastDate)).UTC()})
		}
	}
	return nil
}

// lastDate is the end of the year 9999 in ms, the latest time that JSON can have.
const lastDate = 253402300799999

// endTokens ends the tokens. It lists them again, because a user may have created one before its deletion.
func (p *userDeletions) endTokens(ctx context.Context, cl *client.Cluster, prints bool) error {
	failure := p.findTokens(ctx, cl)
	for i := range p.Tokens {
		request := &kmsg.ExpireDelegationTokenRequest{HMAC: []byte(p.Tokens[i].ID), ExpiryPeriodMillis: delegation.RevokePeriod}
		response, err := request.RequestWith(ctx, cl.Raw)
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			return cli.NewFailure(cli.ExitFailed, "token_not_ended", fmt.Sprintf("cannot end the delegation token %s: %v", p.Tokens[i].ID, err),
				"all nodes need release 0.5.0 or later; then repeat the command with --if-exists")
		}
		p.Tokens[i].Ended = true
	}
	if prints {
		return cmp.Or(failure, p.printTokens("ended"))
	}
	return failure
}

func (p *userDeletions) printTokens(verb string) error {
	for _, t := range p.Tokens {
		if err := cli.PrintLine(fmt.Sprintf("%s the delegation token %s of %s", verb, t.ID, t.Owner)); err != nil {
			return err
		}
	}
	return nil
}

func (p *userDeletions) warnOfTokens() {
	for _, t := range p.Tokens {
		cli.Tell("warning: the delegation token %s of %s stays valid until %s, or longer if it is renewed", t.ID, t.Owner, t.Expires.Format(time.RFC3339))
	}
	if len(p.Tokens) > 0 {
		cli.Tell("hint: repeat the command with --if-exists --end-tokens to end these tokens")
	}
}
