package broker

import (
	"fmt"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeUserScramCredentials, version 0: the SCRAM mechanisms of users.
//
//   - Without names it returns all users. A user without credentials and a user that is named twice
//     get an error each.

// maxUsersNamed limits the users that one request names.
const maxUsersNamed = 100_000

var errTooManyUsers = fmt.Errorf("the request names more than %d users", maxUsersNamed)

func (n *Node) handleDescribeUserScramCredentials(c *call, req *wire.DescribeUserScramCredentialsRequest) {
	if len(req.Users) > maxUsersNamed {
		c.fail(errTooManyUsers)
		return
	}
	resp := new(wire.DescribeUserScramCredentialsResponse)
	resp.Default()
	if !c.allowedOnCluster(meta.OpDescribe) { // without a message, as in Kafka
		resp.ErrorCode = wire.ClusterAuthorizationFailed
		for range req.Users {
			resp.AddResult().ErrorCode = resp.ErrorCode
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
		return
	}
	resp.ErrorMessage = wire.Str("") // not null, as in Kafka

	describeScramUsers(n.image(), req, resp)
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}

// describeScramUsers adds the requested users to the response.
func describeScramUsers(im *meta.Image, req *wire.DescribeUserScramCredentialsRequest, resp *wire.DescribeUserScramCredentialsResponse) {
	add := func(user string, cs []meta.ScramCredential) *wire.DescribeUserScramCredentialsResponseResult {
		r := resp.AddResult()
		r.User, r.ErrorMessage = user, wire.Str("")
		for i := range cs {
			info := r.AddCredentialInfo()
			info.Mechanism, info.Iterations = cs[i].Mechanism, cs[i].Iterations
		}
		return r
	}
	if len(req.Users) == 0 {
		im.EachScramUser(func(user string, cs []meta.ScramCredential) bool {
			add(user, cs)
			return true
		})
	}
	times := make(map[string]int, len(req.Users))
	for i := range req.Users {
		times[req.Users[i].Name]++
	}
	for i := range req.Users {
		user := req.Users[i].Name
		cs := im.ScramCredentials(user)
		switch {
		case times[user] == 0: // the result covers all occurrences
			continue
		case times[user] > 1:
			r := add(user, nil)
			r.ErrorCode, r.ErrorMessage =
				wire.DuplicateResource, wire.Str("Cannot describe SCRAM credentials for the same user twice in a single request: "+user)
		case cs == nil:
			r := add(user, nil)
			r.ErrorCode, r.ErrorMessage = wire.ResourceNotFound, wire.Str("Attempt to describe a user credential that does not exist: "+user)
		default:
			add(user, cs)
		}
		times[user] = 0
	}
}
