package console

import (
	"slices"

	"github.com/millrace/millrace/broker"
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

// controllerCards returns the separate controllers, with the states that the leader of the quorum tells.
func controllerCards(node *broker.NodeStats, states []client.ControllerState) []controllerCard {
	cards := []controllerCard{}
	for _, one := range node.Controllers {
		card := controllerCard{ID: one.ID, Address: one.Address, Leader: one.ID == node.Controller, Votes: one.Votes, State: controllerUnknown}
		if at := slices.IndexFunc(states, func(s client.ControllerState) bool { return s.ID == one.ID }); at >= 0 {
			card.Leader = states[at].Leader
			card.Lag = states[at].Lag
			card.State = brokerDown
			if states[at].Up {
				card.State = brokerUp
			}
		}
		cards = append(cards, card)
	}
	return cards
}
