package member

import "github.com/millrace/millrace/meta"

// UnheardBrokers returns the serving brokers whose heartbeats have not reached this process. Each
// broker sends them to each voter, so such a broker may still have the previous address of this
// node. An observer gets no heartbeats, and returns none.
func (m *Member) UnheardBrokers() (ids []int32) {
	im := m.image()
	if self := im.Node(m.id); self == nil || !self.Votes {
		return nil
	}
	m.sessions.Lock()
	defer m.sessions.Unlock()
	im.EachBroker(func(b *meta.Broker) bool {
		if b.ID != m.id && !b.Fenced && !m.sessions.Has(b.ID) {
			ids = append(ids, b.ID)
		}
		return true
	})
	return ids
}
