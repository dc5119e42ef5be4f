package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/client"
)

// decommissionController takes out a member of the quorum that is not a broker. It has no replicas, so
// the state of the partitions does not matter.
func (f *planFlags) decommissionController(ctx context.Context, cl *client.Cluster, v *votes, id int32) error {
	d, err := v.planVotes(ctx, cl, id, emptyPlan())
	if err != nil {
		return err
	}
	if *f.output != "json" {
		text := fmt.Sprintf("node %d is a controller and has no replicas\n", id)
		for _, note := range d.Notes {
			text += "note: " + note + "\n"
		}
		if err := cli.PrintLine(text + d.lastSteps()); err != nil {
			return err
		}
	}
	if d.Applied, err = f.consent.Given(*f.output, "changed"); !d.Applied {
		return f.conclude(d, err, "")
	}
	if err := d.handOverVote(ctx, cl, v.survey); err != nil {
		return err
	}
	if err := unregisterController(ctx, cl, id); err != nil {
		return err
	}
	return f.concludeDeparture(ctx, cl, d, v.survey, v.isUp(id))
}

// unregisterController removes a controller that has given up its vote.
func unregisterController(ctx context.Context, cl *client.Cluster, id int32) error {
	request := kmsg.NewPtrUnregisterControllerRequest()
	request.ControllerID = id
	for begin := time.Now(); ; {
		err := askOther(ctx, cl, id, func(ctx context.Context, broker kmsg.Requestor) error {
			response, err := request.RequestWith(ctx, broker)
			if err != nil || response.ErrorCode == kerr.ControllerIDNotRegistered.Code {
				return err
			}
			return client.CodeError(response.ErrorCode, response.ErrorMessage)
		})
		if client.IsUnsupported(err) {
			// In a cluster of an earlier release, such a member is a broker without a registration.
			cli.Tell("note: these brokers cannot unregister controllers; Kafka before 4.4 keeps the registration of node %d", id)
			return unregister(ctx, cl, id)
		}
		if !errors.Is(err, kerr.InvalidRequest) || time.Since(begin) > retry.Patience(cl) {
			return err
		}
		// The node still leads, or has taken its vote back with controller.quorum.auto.join.enable.
		if err := clock.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
		if err := removeVoter(ctx, cl, id); err != nil {
			return err
		}
	}
}
