package console

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
)

// controllerUnknown is the state of a controller while the leader of the quorum does not tell it.
const controllerUnknown = "unknown"

// controllerCard is a node with only the controller role.
type controllerCard struct {
	ID      int32  `json:"id"`
	Address string `json:"address"`
	Leader  bool   `json:"leader"`
	Votes   bool   `json:"votes"`
	State   string `json:"state"` // brokerUp, brokerDown or controllerUnknown
	Lag     int64  `json:"lag"`   // records of the metadata log
}

// controllerCards asks the leader of the quorum for the state of the separate controllers. It asks
// through this node, because another one may be paused.
func (c *call) controllerCards(node *broker.NodeStats) []controllerCard {
	var ids []int32
	for _, one := range node.Controllers {
		ids = append(ids, one.ID)
	}
	var states []client.ControllerState
	if node.Controller >= 0 {
		states = client.GlanceAtControllers(c.ctx, c.cluster.Raw.SeedBrokers()[0], ids)
	}
	cards := []controllerCard{}
	for _, one := range node.Controllers {
		card := controllerCard{ID: one.ID, Address: one.Address, Leader: one.ID == node.Controller, Votes: one.Votes, State: controllerUnknown}
		if at := slices.IndexFunc(states, func(s client.ControllerState) bool { return s.ID == one.ID }); at >= 0 {
			if card.Leader, card.Lag, card.State = states[at].Leader, states[at].Lag, brokerDown; states[at].Up {
				card.State = brokerUp
			}
		}
		cards = append(cards, card)
	}
	return cards
}

// withControllers adds the separate controllers that are down.
func (h health) withControllers(cards []controllerCard) health {
	var down []int32
	for _, c := range cards {
		if c.State == brokerDown {
			down = append(down, c.ID)
		}
	}
	if down == nil {
		return h
	}
	sentence := fmt.Sprintf("Controller %d is down.", down[0])
	if len(down) > 1 {
		sentence = fmt.Sprintf("Controllers %s are down.", text.Ranges(down))
	}
	if h.Level == "good" {
		return health{"warn", sentence}
	}
	return health{h.Level, h.Sentence + " " + sentence}
}

// unseenControllers names the part of the cluster that withControllers does not cover.
func unseenControllers(cards []controllerCard) []string {
	if slices.ContainsFunc(cards, func(c controllerCard) bool { return c.State == controllerUnknown }) {
		return []string{"the separate controllers"}
	}
	return nil
}
