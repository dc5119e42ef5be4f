package client

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/observe"
)

// Unlisted has the nodes that a client is not told about. A broker is missing if it lacks the
// listener through which the client is connected.
type Unlisted struct {
	Running, Down []int32 // brokers
	Controllers   []int32
}

// Unlisted returns the nodes that are not in a result of AllBrokers. Only a report names them, so the
// result is empty for Kafka, and for a user who may not describe the cluster.
func (cl *Cluster) Unlisted(ctx context.Context, listed []BrokerState) (u Unlisted) {
	ctx, cancel := context.WithTimeout(ctx, reportWithin) // the first request may go to a broker that hangs
	defer cancel()
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Nodes: true})
	if err != nil {
		return u
	}
	for _, n := range report.Nodes {
		u.Running = append(u.Running, n.ID)
	}
	u.Down, u.Controllers = report.Silent, report.Controllers
	u.omit(listed)
	if len(u.Brokers()) > 0 { // a broker may have joined since the list was read
		_, listed, withFenced, err := cl.describeBrokers(ctx)
		u.omit(listed)
		if err != nil || !withFenced {
			u.Running, u.Down = nil, nil
		}
	}
	return u
}

func (u *Unlisted) omit(listed []BrokerState) {
	isListed := func(id int32) bool {
		return slices.ContainsFunc(listed, func(b BrokerState) bool { return b.ID == id })
	}
	u.Running, u.Down = slices.DeleteFunc(u.Running, isListed), slices.DeleteFunc(u.Down, isListed)
}

// Brokers returns the ids of the brokers in order.
func (u Unlisted) Brokers() []int32 {
	return slices.Sorted(slices.Values(slices.Concat(u.Running, u.Down)))
}

// LacksListener returns the error for brokers that a command cannot reach through its listener.
func LacksListener(brokers ...int32) error {
	return NewError(NoListener, "listener_missing", "the listener to which this command is connected is missing on broker %s", text.JoinNumbers(brokers))
}
