package broker

import "github.com/millrace/millrace/internal/node/events"

// note records an event that the client of the request has caused.
func (c *call) note(e events.Event) {
	if c.sender != nil {
		e.Client = *c.sender
	}
	c.node.events.Add(e)
}
