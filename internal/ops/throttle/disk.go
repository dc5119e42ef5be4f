package throttle

import (
	"context"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Disk is the limit for the moves between the disks of one broker. It is a setting of that broker, so
// commands on several brokers do not disturb each other.
//
// The rate has a mark, by which a later command recognises the limit of one that was killed: it is one
// byte a second below a multiple of markStep.
type Disk struct {
	// Rate is the limit of the commands in bytes a second, or 0.
	Rate int64
	// Foreign is the lowest rate of other throttles that may apply to the broker, as Throttle.Slowest.
	Foreign int64

	cl     *client.Cluster
	broker client.Resource
	taken  bool // the broker has a rate without the mark
}

const markStep = 1000

// ReadDisk returns the limit of a running broker.
func ReadDisk(ctx context.Context, cl *client.Cluster, id int32) (*Disk, error) {
	t, err := Read(ctx, cl, []int32{id}, nil)
	if err != nil {
		return nil, err
	}
	d := &Disk{cl: cl, broker: client.BrokerResource(id)}
	if rate, set := t.diskRates[d.broker]; set && (rate+1)%markStep == 0 {
		d.Rate = rate + 1
	} else {
		d.taken, d.Foreign = set, t.Slowest
	}
	return d, t.Unread
}

// CheckFree returns an error if Set would replace the throttle of somebody else.
func (d *Disk) CheckFree() error {
	if !d.taken {
		return nil
	}
	return problem.New(problem.Failed,
		"foreign_throttle", fmt.Sprintf("%s already has %s, which this command has not set and does not replace", d.broker, diskRate),
		fmt.Sprintf("run the command without --throttle, or remove the setting: millrace config set %s --delete %s", d.broker, diskRate))
}

// Set sets the limit, which is at least markStep. The rate 0 removes the limit of the commands.
func (d *Disk) Set(ctx context.Context, rate int64) error {
	if rate == 0 && d.Rate == 0 {
		return nil
	}
	var value *string
	if rate != 0 {
		d.Rate = rate // a change without a response may have taken effect
		value = new(strconv.FormatInt(rate/markStep*markStep-1, 10))
	}
	err := alterSettings(ctx, d.cl, map[client.Resource]map[string]*string{d.broker: {diskRate: value}})
	if err == nil {
		d.Rate = rate
	}
	return err
}
