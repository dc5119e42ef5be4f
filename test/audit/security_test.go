//go:build linux

package audit

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// newClients is the number of clients that connect at once, as after the restart of a service.
const newClients = 200

var securityCases = []auditCase{
	{"SASLHandshake", func(r *round) func() {
		return func() { r.connectCrowd().ask(func(int) kmsg.Request { return plainHandshake() }) }
	}},
	{"SASLAuthenticate", func(r *round) func() {
		clients := r.connectCrowd()
		return func() {
			clients.ask(func(int) kmsg.Request { return plainHandshake() })
			clients.ask(func(int) kmsg.Request { return plainLogin() })
		}
	}},

	{"DescribeACLs", func(r *round) func() {
		return r.sends(&kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
	}},
	{"CreateACLs", func(r *round) func() { return r.sends(r.createACLs(size(1000))) }},
	{"DeleteACLs", func(r *round) func() {
		created := r.createACLs(size(200))
		r.ask(created)
		return r.sends(&kmsg.DeleteACLsRequest{Filters: each(created.Creations, func(c kmsg.CreateACLsRequestCreation) kmsg.DeleteACLsRequestFilter {
			return kmsg.DeleteACLsRequestFilter{ResourceType: c.ResourceType, ResourceName: &c.ResourceName, ResourcePatternType: c.ResourcePatternType,
				Principal: &c.Principal, Operation: c.Operation, PermissionType: c.PermissionType}
		})})
	}},

	{"AlterClientQuotas", func(r *round) func() { return r.sends(r.setQuotas()) }},
	{"DescribeClientQuotas", func(r *round) func() {
		r.ask(r.setQuotas())
		return r.sends(&kmsg.DescribeClientQuotasRequest{})
	}},
	{"AlterUserSCRAMCredentials", func(r *round) func() { return r.sends(r.addUsers()) }},
	{"DescribeUserSCRAMCredentials", func(r *round) func() {
		r.ask(r.addUsers())
		return r.sends(&kmsg.DescribeUserSCRAMCredentialsRequest{})
	}},

	{"CreateDelegationToken", func(r *round) func() { return func() { r.createTokens() } }},
	{"RenewDelegationToken", func(r *round) func() {
		return r.sends(each(r.createTokens(), func(hmac []byte) kmsg.Request {
			return &kmsg.RenewDelegationTokenRequest{HMAC: hmac, RenewTimeMillis: -1}
		})...)
	}},
	{"DescribeDelegationToken", func(r *round) func() {
		r.createTokens()
		return r.sends(&kmsg.DescribeDelegationTokenRequest{})
	}},
	{"ExpireDelegationToken", func(r *round) func() {
		return r.sends(each(r.createTokens(), func(hmac []byte) kmsg.Request {
			return &kmsg.ExpireDelegationTokenRequest{HMAC: hmac, ExpiryPeriodMillis: -1}
		})...)
	}},
}

// connectCrowd returns connections that have not logged in.
func (r *round) connectCrowd() crowd {
	return times(size(newClients), func(int) *conn { return r.connect(r.t) })
}

func (r *round) createACLs(count int) *kmsg.CreateACLsRequest {
	return &kmsg.CreateACLsRequest{Creations: each(r.small[:count], func(t topic) kmsg.CreateACLsRequestCreation {
		return allow(r.name, kmsg.ACLResourceTypeTopic, t.name)
	})}
}

func (r *round) setQuotas() kmsg.Request {
	return &kmsg.AlterClientQuotasRequest{Entries: each(numbered(r.name, size(1000)), func(name string) kmsg.AlterClientQuotasRequestEntry {
		return kmsg.AlterClientQuotasRequestEntry{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &name}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e6}}}
	})}
}

func (r *round) addUsers() kmsg.Request {
	const scramSHA256 = 1
	return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: each(numbered(r.name, size(1000)),
		func(name string) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
			return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: name, Mechanism: scramSHA256, Iterations: 4096,
				Salt: []byte(name), SaltedPassword: make([]byte, 32)}
		})}
}

// createTokens returns the HMACs of new delegation tokens.
func (r *round) createTokens() [][]byte {
	requests := slices.Repeat([]kmsg.Request{&kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: -1}}, size(30))
	return each(r.askAll(requests), func(response kmsg.Response) []byte { return response.(*kmsg.CreateDelegationTokenResponse).HMAC })
}
