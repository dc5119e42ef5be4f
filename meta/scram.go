package meta

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/wire"
)

// ScramCredential lets a user log in with one SCRAM mechanism. It does not contain the password, but
// it must stay secret, so it is never printed.
type ScramCredential struct {
	Mechanism  int8 // 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512, as in Kafka
	Iterations int32
	Salt       []byte
	StoredKey  []byte
	ServerKey  []byte
}

// String prints the mechanism and the iterations.
func (c ScramCredential) String() string {
	return fmt.Sprintf("%s iterations=%d", sasl.Scram(c.Mechanism), c.Iterations)
}

// GoString hides the keys from %#v.
func (c ScramCredential) GoString() string { return c.String() }

// ScramCredentialRecord adds a credential, or replaces that of the same user and mechanism.
type ScramCredentialRecord struct {
	User       string
	Credential ScramCredential
}

// RemoveScramCredentialRecord removes a credential.
type RemoveScramCredentialRecord struct {
	User      string
	Mechanism int8
}

// ScramSecretRecord sets the secret from which brokers derive the salts of users that do not exist.
// It is in the log because all brokers must show the same salt. The first credential of a cluster
// brings it.
type ScramSecretRecord struct {
	Secret []byte
}

// String hides the secret.
func (ScramSecretRecord) String() string { return "scram secret" }

// GoString hides the secret from %#v.
func (r ScramSecretRecord) GoString() string { return r.String() }

// ScramCredentials returns the credentials of a user, by mechanism, or nil if there are none.
func (im *Image) ScramCredentials(user string) []ScramCredential {
	cs, _ := getKey(im.scram, user)
	return cs
}

// ScramCredential returns the credential of a user for a mechanism. ok is false if there is none.
func (im *Image) ScramCredential(user string, mechanism int8) (c ScramCredential, ok bool) {
	cs := im.ScramCredentials(user)
	if i := slices.IndexFunc(cs, func(c ScramCredential) bool { return c.Mechanism == mechanism }); i >= 0 {
		return cs[i], true
	}
	return ScramCredential{}, false
}

// EachScramUser calls f for every user with SCRAM credentials, ordered by name, until f returns
// false.
func (im *Image) EachScramUser(f func(user string, cs []ScramCredential) bool) { im.scram.each(f) }

// SameScramUsers reports whether no record between two images of one log has changed a credential.
func (im *Image) SameScramUsers(old *Image) bool {
	a, b := im.scram.chunks, old.scram.chunks
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// usersToCompare is the number of users that UsualIterations reads. Event loops call it for each
// login of an unknown user, and clients need no password for that.
const usersToCompare = 100

// UsualIterations returns the iterations of the first user with a credential for the mechanism. It
// returns otherwise if none of the first usersToCompare users has one.
func (im *Image) UsualIterations(mechanism int8, otherwise int) int {
	left := usersToCompare
	im.EachScramUser(func(_ string, cs []ScramCredential) bool {
		i := slices.IndexFunc(cs, func(c ScramCredential) bool { return c.Mechanism == mechanism })
		if i >= 0 {
			otherwise = int(cs[i].Iterations)
		}
		left--
		return i < 0 && left > 0
	})
	return otherwise
}

// ScramSecret returns the secret of ScramSecretRecord, or nil before the first credential.
func (im *Image) ScramSecret() []byte { return im.scramSecret }

func (e *edit) setScram(r ScramCredentialRecord) {
	cs := slices.DeleteFunc(slices.Clone(e.ScramCredentials(r.User)), func(c ScramCredential) bool { return c.Mechanism == r.Credential.Mechanism })
	cs = append(cs, r.Credential)
	slices.SortFunc(cs, func(a, b ScramCredential) int { return int(a.Mechanism) - int(b.Mechanism) })
	e.scram = withKey(e.scram, r.User, cs)
}

func (e *edit) removeScram(r RemoveScramCredentialRecord) error {
	old := e.ScramCredentials(r.User)
	cs := slices.DeleteFunc(slices.Clone(old), func(c ScramCredential) bool { return c.Mechanism == r.Mechanism })
	switch {
	case len(cs) == len(old):
		return fmt.Errorf("user %q has no credential for %s", r.User, sasl.Scram(r.Mechanism))
	case len(cs) == 0:
		e.scram = withoutKey(e.scram, r.User)
	default:
		e.scram = withKey(e.scram, r.User, cs)
	}
	return nil
}

// ScramDeletion removes the credential of a user for a mechanism.
type ScramDeletion struct {
	User      string
	Mechanism int8
}

// ScramUpsertion adds or replaces a credential.
type ScramUpsertion struct {
	User       string
	Mechanism  int8
	Iterations int32
	Salt       []byte
	// SaltedPassword is derived from password, salt and iterations by the client. It is as good as
	// the password for a login.
	SaltedPassword []byte
}

// String hides the salted password.
func (u ScramUpsertion) String() string {
	return fmt.Sprintf("%q %s iterations=%d", u.User, sasl.Scram(u.Mechanism), u.Iterations)
}

// GoString hides the salted password from %#v.
func (u ScramUpsertion) GoString() string { return u.String() }

// ScramResult is the result for one user. Code None means success.
type ScramResult struct {
	User    string
	Code    wire.Code
	Message string
}

// Limits of SCRAM users. The names and salts of Kafka's tools are far smaller.
const (
	maxScramUsers = 100_000
	maxScramText  = 1024 // bytes of a user name and of a salt
)

// AlterScramCredentials decides on new and removed credentials. Each user is decided on its own. A
// user that occurs twice is refused, even with different mechanisms, as in Kafka. The messages are
// Kafka's. secret becomes the secret of the image if it has none; it must be random.
func AlterScramCredentials(im *Image, deletions []ScramDeletion, upsertions []ScramUpsertion, secret []byte) ([]Record, []ScramResult) {
	type decision struct {
		ScramResult
		record Record
	}
	decisions := make([]decision, 0, len(deletions)+len(upsertions))
	places := map[string]int{}
	decide := func(user string, check func() (Record, wire.Code, string)) {
		if at, again := places[user]; again {
			// The first error stands.
			if d := &decisions[at]; d.Code == wire.None {
				d.Code = wire.DuplicateResource
				d.Message = "A user credential cannot be altered twice in the same request"
				d.record = nil
			}
			return
		}
		places[user] = len(decisions)
		d := decision{ScramResult: ScramResult{User: user}}
		if im.Level() < accessLevel {
			d.Code, d.Message = wire.UnsupportedVersion, "SCRAM users need this release on every node of the cluster; upgrade the others first"
		} else {
			d.record, d.Code, d.Message = check()
		}
		decisions = append(decisions, d)
	}
	for i := range deletions {
		d := &deletions[i]
		decide(d.User, func() (Record, wire.Code, string) {
			if code, message := checkScramUser(d.User, d.Mechanism); code != wire.None {
				return nil, code, message
			}
			if _, ok := im.ScramCredential(d.User, d.Mechanism); !ok {
				return nil, wire.ResourceNotFound, "Attempt to delete a user credential that does not exist"
			}
			return RemoveScramCredentialRecord(*d), wire.None, ""
		})
	}
	room := maxScramUsers - im.scram.count
	for i := range upsertions {
		u := &upsertions[i]
		decide(u.User, func() (Record, wire.Code, string) {
			if code, message := u.check(); code != wire.None {
				return nil, code, message
			}
			if im.ScramCredentials(u.User) == nil {
				if room--; room < 0 {
					return nil, wire.PolicyViolation, fmt.Sprintf("The cluster has %d SCRAM users, and no more are allowed", maxScramUsers)
				}
			}
			return u.record(), wire.None, ""
		})
	}
	var records []Record
	results := make([]ScramResult, len(decisions))
	for i := range decisions {
		results[i] = decisions[i].ScramResult
		r := decisions[i].record
		if r == nil {
			continue
		}
		if _, adds := r.(ScramCredentialRecord); adds && im.scramSecret == nil && secret != nil {
			records = append(records, ScramSecretRecord{secret})
			secret = nil
		}
		records = append(records, r)
	}
	return records, results
}

// FirstScramUsers returns the records of the first users, or none if the cluster has ever had a SCRAM
// user. Unlike AlterScramCredentials it takes several mechanisms of a user.
func FirstScramUsers(im *Image, users []ScramUpsertion, secret []byte) ([]Record, error) {
	if im.scramSecret != nil || im.Level() < accessLevel {
		return nil, nil
	}
	records := []Record{ScramSecretRecord{secret}}
	for i := range users {
		if code, message := users[i].check(); code != wire.None {
			return nil, refused(code, "user %q: %s", users[i].User, message)
		}
		records = append(records, users[i].record())
	}
	return records, nil
}

func checkScramUser(user string, mechanism int8) (wire.Code, string) {
	switch {
	case user == "":
		return wire.UnacceptableCredential, "Username must not be empty"
	case len(user) > maxScramText:
		return wire.UnacceptableCredential, fmt.Sprintf("Username must not have more than %d bytes", maxScramText)
	case !sasl.Scram(mechanism).Valid():
		return wire.UnsupportedSASLMechanism, "Unknown SCRAM mechanism"
	}
	return wire.None, ""
}

func (u *ScramUpsertion) check() (wire.Code, string) {
	if code, message := checkScramUser(u.User, u.Mechanism); code != wire.None {
		return code, message
	}
	switch {
	case u.Iterations < sasl.MinIterations:
		return wire.UnacceptableCredential, "Too few iterations"
	case u.Iterations > sasl.MaxIterations:
		return wire.UnacceptableCredential, "Too many iterations"
	case len(u.Salt) == 0 || len(u.Salt) > maxScramText:
		return wire.UnacceptableCredential, fmt.Sprintf("The salt must have 1 to %d bytes", maxScramText)
	case len(u.SaltedPassword) != sasl.Scram(u.Mechanism).Size():
		return wire.UnacceptableCredential, fmt.Sprintf("The salted password must have %d bytes", sasl.Scram(u.Mechanism).Size())
	}
	return wire.None, ""
}

func (u *ScramUpsertion) record() Record {
	c := sasl.Scram(u.Mechanism).Credential(u.SaltedPassword, u.Salt, int(u.Iterations))
	return ScramCredentialRecord{u.User, ScramCredential{Mechanism: u.Mechanism, Iterations: u.Iterations,
		Salt: c.Salt, StoredKey: c.StoredKey, ServerKey: c.ServerKey}}
}
