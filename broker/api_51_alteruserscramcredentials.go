package broker

import (
	"crypto/rand"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// AlterUserScramCredentials, version 0: sets and removes SCRAM credentials.
//
//   - meta.AlterScramCredentials decides about each user by itself.
//   - The request contains salted passwords, with which anybody could log in. They are never logged
//     or stored.

func (h *controllerHalf) handleAlterUserScramCredentials(c *call, req *wire.AlterUserScramCredentialsRequest) {
	if len(req.Deletions)+len(req.Upsertions) > maxUsersNamed {
		c.fail(errTooManyUsers)
		return
	}
	deletions := make([]meta.ScramDeletion, len(req.Deletions))
	for i, d := range req.Deletions {
		deletions[i] = meta.ScramDeletion{User: d.Name, Mechanism: d.Mechanism}
	}
	upsertions := make([]meta.ScramUpsertion, len(req.Upsertions))
	for i, u := range req.Upsertions {
		upsertions[i] = meta.ScramUpsertion{User: u.Name, Mechanism: u.Mechanism, Iterations: u.Iterations, Salt: u.Salt, SaltedPassword: u.SaltedPassword}
	}
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails (crypto/rand)
	var results []meta.ScramResult
	h.propose(c, func(im *meta.Image, _ int64) (rs []meta.Record, _ error) {
		if !c.allowedOnCluster(meta.OpAlter) {
			return nil, errClusterDenied
		}
		rs, results = meta.AlterScramCredentials(im, deletions, upsertions, secret)
		return rs, nil
	}, func(err error) response {
		if err != nil {
			code, message := member.Refusal(err)
			results = refusedUsers(req, code, message)
		}
		resp := new(wire.AlterUserScramCredentialsResponse)
		resp.Default()
		for _, r := range results {
			x := resp.AddResult()
			x.User = r.User
			x.ErrorCode = r.Code
			x.ErrorMessage = wire.StrOrNull(r.Message)
		}
		return resp
	})
}

// refusedUsers returns the same error for every user of a request.
func refusedUsers(req *wire.AlterUserScramCredentialsRequest, code wire.Code, message string) []meta.ScramResult {
	var all []string
	for i := range req.Deletions {
		all = append(all, req.Deletions[i].Name)
	}
	for i := range req.Upsertions {
		all = append(all, req.Upsertions[i].Name)
	}
	var results []meta.ScramResult
	for _, user := range distinct(all) {
		results = append(results, meta.ScramResult{User: user, Code: code, Message: message})
	}
	return results
}
