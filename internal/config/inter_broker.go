package config

import (
	"cmp"
	"slices"
	"strings"
)

const (
	interBrokerName      = "inter.broker.listener.name"
	interBrokerProtocol  = "security.inter.broker.protocol"
	interBrokerMechanism = "sasl.mechanism.inter.broker.protocol"
)

// InterBroker describes the listener over which Kafka's brokers reach each other. Millrace's brokers
// use their controller listeners for that, with two exceptions: this listener is Required, or the
// cluster was created by nodes with only the controller role.
type InterBroker struct {
	Listener string // empty if the settings name none, and on a node without other brokers
	// Required reports that the listener has a protection which the controller listener lacks.
	Required bool
	// BorrowedTLS and BorrowedLogin are the protections that protectReplication has added to the controller
	// listener of a node without the controller role. Nodes with only that role do not have them.
	BorrowedTLS, BorrowedLogin bool
}

// Borrowed reports whether the controller listener has a borrowed protection.
func (b InterBroker) Borrowed() bool { return b.BorrowedTLS || b.BorrowedLogin }

// InterBrokerOf returns the listener between brokers.
func InterBrokerOf(c *Config) InterBroker { return c.state.Load().interBroker }

// interBrokerListener returns the listener over which Kafka would replicate, if the settings name one.
func (st *state) interBrokerListener() (Listener, bool) {
	name := strings.ToUpper(cmp.Or(st.set[interBrokerName].text, st.set[interBrokerProtocol].text))
	at := slices.IndexFunc(st.listeners, func(o Listener) bool { return o.Name == name })
	if at < 0 {
		return Listener{}, false
	}
	return st.listeners[at], true
}

// betweenBrokers checks the settings of the connections between brokers.
func (l *loader) betweenBrokers(st *state) {
	by := interBrokerName
	if l.set[by].text == "" {
		by = interBrokerProtocol
	}
	name := strings.ToUpper(l.set[by].text)
	one, ok := st.interBrokerListener()
	switch {
	case len(l.errs) > 0: // a refused listener is not missing
		return
	case name == "", st.controllerOnly: // Kafka's controllers often have the settings of brokers
		return
	case !ok && by == interBrokerProtocol && name == "PLAINTEXT":
		return
	case !ok:
		text, _, _ := st.get(setting("listeners"))
		l.fail(by, "%s is not a listener for clients (allowed one of %s)", name, text)
		return
	case by == interBrokerName && l.set[interBrokerProtocol].text != "":
		l.warn("%s: %s has no effect together with %s", l.set[interBrokerProtocol].where, interBrokerProtocol, interBrokerName)
	}
	if st.voters == nil {
		return
	}
	controller := st.controller
	st.interBroker = InterBroker{
		Listener:    one.Name,
		Required:    (one.TLS() && !controller.TLS()) || (one.SASL() && controller.Protocol == "PLAINTEXT"),
		BorrowedTLS: l.borrowed.BorrowedTLS, BorrowedLogin: l.borrowed.BorrowedLogin,
	}
	if !st.interBroker.Required || !one.SASL() {
		return
	}
	if _, err := st.scope(one.Name).BrokerLogin(); err != nil {
		e := err.(*settingError)
		l.fail(e.name, "the brokers replicate over %s, because %s has less protection: %s", one.Name, controller.Name, e.text)
	}
}

// unusedBetweenBrokers reports whether name is a setting of the listener between brokers, and the node
// probably does not replicate over it. A node without the controller role cannot know that.
func (st *state) unusedBetweenBrokers(name string) bool {
	return st.controls && !st.interBroker.Required && (name == interBrokerName || name == interBrokerProtocol || name == interBrokerMechanism)
}
