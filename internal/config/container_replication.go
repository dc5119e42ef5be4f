package config

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/sasl"
)

const protocolMap = "listener.security.protocol.map"

// protectReplication gives the controller listener the protection of the listener between brokers.
// Compose files often protect only that one, because Kafka replicates over it. Millrace replicates
// over the controller listener. All nodes come to the same result from the same variables.
//
// If the settings have no login for the node, nothing changes, and InterBroker.Required applies.
func (l *loader) protectReplication() {
	st := l.preview()
	brokers, ok := st.interBrokerListener()
	controller := st.controller
	if !ok || controller.Name == "" {
		return
	}
	addTLS, addLogin := brokers.TLS() && !controller.TLS(), brokers.SASL() && controller.Protocol == "PLAINTEXT"
	if !addTLS && !addLogin {
		return
	}
	own := listenerPrefix(controller.Name)
	if addLogin {
		login := l.interBrokerLogin(st, brokers)
		if login == nil {
			return
		}
		l.set[own+"plain."+jaasLine] = value{login.Line(), "", Default}
		l.set[own+mechanisms] = value{sasl.Plain, "", Default}
		l.set[ofNodes] = value{sasl.Plain, "", Default}
	}
	for name, v := range maps.Clone(l.set) {
		if key, ok := strings.CutPrefix(name, listenerPrefix(brokers.Name)); ok && addTLS && strings.HasPrefix(key, "ssl.") {
			if _, set := l.set[own+key]; !set {
				l.set[own+key] = value{v.text, v.where, Default}
			}
		}
	}
	protocol := brokers.Protocol
	if controller.SASL() {
		protocol = "SASL_SSL"
	}
	text, _, source := st.get(setting(protocolMap))
	pairs := slices.DeleteFunc(splitList(text), func(pair string) bool {
		name, _, _ := strings.Cut(pair, ":")
		return strings.EqualFold(strings.TrimSpace(name), controller.Name)
	})
	l.set[protocolMap] = value{strings.Join(append(pairs, controller.Name+":"+protocol), ","), l.set[protocolMap].where, source}
	if !st.controls { // the controllers may lack this protection
		l.borrowed = InterBroker{BorrowedTLS: addTLS, BorrowedLogin: addLogin}
	} else {
		l.warn("%s uses %s with the settings of %s, because the nodes replicate over the controller listener", controller.Name, protocol, brokers.Name)
	}
}

// interBrokerMechanism returns the mechanism with which Kafka's brokers would log in at each other.
func (st *state) interBrokerMechanism() string {
	return strings.ToUpper(cmp.Or(st.set[interBrokerMechanism].text, sasl.Plain))
}

// interBrokerLogin returns a JAAS line for the controller listener with the user that Kafka's brokers
// would use. It returns nil if there is no such user.
func (l *loader) interBrokerLogin(st *state, brokers Listener) *sasl.JAAS {
	mechanism := st.interBrokerMechanism()
	scram, isScram := sasl.ScramOf(mechanism)
	line, err := st.scope(brokers.Name).Mechanism(mechanism).login(mechanism)
	if err != nil || (!isScram && mechanism != sasl.Plain) {
		return nil
	}
	var node FirstUser
	switch hasUser := line != nil && line.Get("username") != "" && line.Get("password") != ""; {
	case hasUser && !isScram:
		return line
	case hasUser:
		node = FirstUser{string(line.Get("username")), line.Get("password")}
	case l.env.IsBitnami():
		node = l.bitnamiNodeUser("KAFKA_INTER_BROKER", "user")
	default:
		return nil
	}
	if isScram {
		// The nodes log in with PLAIN, as those of 0.3.0 do. SCRAM never sends the password, so
		// they send a hash of it.
		node.Password = sasl.Secret(hex.EncodeToString(scram.Salted(node.Password, []byte("millrace controller "+node.Name), sasl.DefaultIterations)))
	}
	return node.login()
}
