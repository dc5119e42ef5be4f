package broker

import (
	"time"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/solo"
)

// clientHandler is the netio.Handler of the listeners for clients.
type clientHandler struct{ *Node }

// Solo is called by netio, whose loops leave a light load to this thread.
func (h clientHandler) Solo() *solo.Thread { return h.broker.solo }

// OverseeWith is called by netio. With these funcs a broker that stands still sends its clients away.
func (h clientHandler) OverseeWith(eachLoop func(func(int, int64, bool)), refuse func(bool), closeWaiting func(time.Duration)) {
	h.broker.clients = member.Clients{EachLoop: eachLoop, Refuse: refuse, CloseWaiting: closeWaiting}
}
