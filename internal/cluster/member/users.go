package member

import (
	"crypto/rand"

	"github.com/millrace/millrace/meta"
)

// CreateFirstUsers creates the first SCRAM users of the cluster. It waits until all nodes can read
// their records. A cluster that has ever had such a user stays as it is. It returns at once.
func (m *Member) CreateFirstUsers(users []meta.ScramUpsertion, done func(error)) {
	m.whenImage(func(im *meta.Image) bool { return im.Level() >= 2 }, func() {
		m.askController(&controllerRequest{FirstUsers: users}, func(b *controllerResponse) { done(b.err()) })
	})
}

func (m *Member) decideFirstUsers(users []meta.ScramUpsertion, done func(*meta.Image, error)) {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails (crypto/rand)
	m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) { return meta.FirstScramUsers(im, users, secret) }, done)
}
