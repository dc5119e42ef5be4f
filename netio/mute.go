package netio

// Mute stops calls of Handler.Frame for this connection until Unmute, as Hold does. The two are
// independent: a request can hold the connection while a quota mutes it. Loop only.
func (c *Conn) Mute() { c.muted = true }

// Unmute ends Mute. Frames that have arrived are handled after the current call from the loop
// returns. Loop only.
func (c *Conn) Unmute() {
	if c.muted {
		c.muted = false
		c.setReady()
	}
}

// Framing reports whether Handler.Frame has not returned yet for this request. Any goroutine may
// call it before the response is finished.
func (r *Reply) Framing() bool { return r.state.Load() == framing }
