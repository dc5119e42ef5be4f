package diagnosis

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
)

// Cause is the place in which a client loses most time.
type Cause string

// The causes.
const (
	InClient  Cause = "client"
	InNetwork Cause = "network"
	InBroker  Cause = "broker"
	None      Cause = "none"    // network and broker are fast, and so is the client as far as it tells
	Unknown   Cause = "unknown" // the values that would decide it are missing
)

// Slow reports whether the cause names a place.
func (c Cause) Slow() bool { return c != None && c != Unknown }

// Notable is the shortest time that counts as slow. It is twice the default of linger.ms in Java.
const Notable = 10 * time.Millisecond

// findings has the facts for a verdict that a Row does not show.
type findings struct {
	role      Role
	push      *Push
	instances int
	throttle  time.Duration // mean throttle time
	atQuota   bool          // a quota stops the client for most of the time
	blocked   bool          // a producer waits for responses before it can send more
}

// judge returns the verdict, and its explanation.
func (f *findings) judge(r *Row) (Cause, string) {
	cause, sentence := f.cause(r)
	sentences := []string{sentence}
	switch {
	case f.push == nil:
		sentences = append(sentences, "The client pushes no telemetry.")
	case r.Latency == nil && cause.Slow():
		sentences = append(sentences, "The client reports no latency, so the time in the network is not known.")
	case f.role == Consumer || r.Latency == nil:
	case r.Queue == nil:
		sentences = append(sentences, "The client does not report the time in its queue.")
	case strings.Contains(f.push.Software, "librdkafka") || strings.HasPrefix(f.push.Software, "confluent-kafka-"):
		sentences = append(sentences, "The queue time of librdkafka does not include linger.ms.")
	case f.blocked && *r.Queue >= Notable && cause != InClient:
		sentences = append(sentences, fmt.Sprintf("Batches wait %s in the producer, behind the requests in flight.", text.Duration(*r.Queue)))
	}
	if f.push != nil && f.push.Closed {
		sentences = append(sentences, "The client has closed.")
	} else if f.push != nil && f.push.Age > 2*f.push.Interval {
		sentences = append(sentences, fmt.Sprintf("Its last push is %s old.", text.Duration(f.push.Age)))
	}
	if f.instances > 1 {
		sentences = append(sentences, fmt.Sprintf("The broker's time is the mean of %d instances on this host with the same client id.", f.instances))
	}
	return cause, strings.Join(sentences, " ")
}

func (f *findings) cause(r *Row) (Cause, string) {
	client := orZero(r.InClient)
	network := orZero(r.Network)
	broker := orZero(r.InBroker)
	name, other := "The brokers take", "the brokers"
	if r.Node != nil {
		name, other = fmt.Sprintf("Broker %d takes", *r.Node), fmt.Sprintf("broker %d", *r.Node)
	}
	notable := max(client, network, broker) >= Notable
	if f.blocked {
		client = 0 // the queue grows because responses are late, also if each one is fast
	}
	switch longest := max(client, network, broker); {
	// The queue of a producer at its quota may be far longer than each delay.
	case f.atQuota && notable, f.throttle >= Notable && 2*f.throttle >= max(orZero(r.InClient), longest):
		return InBroker, fmt.Sprintf("A quota on %s delays the client by %s for each request.", other, text.Duration(f.throttle))
	case r.InBroker == nil && r.Latency != nil && *r.Latency > client:
		return Unknown, fmt.Sprintf("Requests take %s, but the time in %s is not known.", text.Duration(*r.Latency), other)
	case notable && longest == client && f.role == Producer && r.Retries != nil && *r.Retries > 0:
		// The queue time of a batch includes its failed attempts, and the latency does not.
		return Unknown, fmt.Sprintf("Batches wait %s in the producer, which includes retries after errors of a broker or the network.", text.Duration(client))
	case notable && longest == client && f.role == Producer:
		return InClient, fmt.Sprintf("Batches wait %s in the producer before it sends them; see its linger.ms and max.in.flight.requests.per.connection.",
			text.Duration(client))
	case notable && longest == client:
		return InClient, fmt.Sprintf("The application works for %s between two polls.", text.Duration(client))
	case notable && longest == network:
		return InNetwork, fmt.Sprintf("A request spends %s between the client and %s, and %s in the broker.",
			text.Duration(network), other, text.Duration(broker))
	case notable:
		return InBroker, fmt.Sprintf("%s %s for a request; millrace cluster slow shows the reasons.", name, text.Duration(broker))
	case r.Network != nil:
		return None, fmt.Sprintf("No part takes %s or more.", text.Duration(Notable))
	case r.InBroker != nil:
		return Unknown, fmt.Sprintf("%s %s for a request, and the time in the network is not known.", name, text.Duration(broker))
	}
	return Unknown, "The client has sent no requests lately."
}
