package moves

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
)

// askOther sends a request to a running broker other than a node that leaves. That node may never
// learn the result of its own removal, so it could not respond.
func askOther(ctx context.Context, cl *client.Cluster, leaving int32, attempt func(context.Context, kmsg.Requestor) error) error {
	turn := 0
	return retry.Do(ctx, cl, func(ctx context.Context) error {
		_, brokers, err := cl.Newest(ctx).AllBrokers(ctx)
		if err != nil {
			return err
		}
		brokers = slices.DeleteFunc(brokers, func(b client.BrokerState) bool { return b.Fenced || b.ID == leaving })
		turn++
		if len(brokers) == 0 {
			return attempt(ctx, cl.Raw)
		}
		return attempt(ctx, cl.Raw.Broker(int(brokers[turn%len(brokers)].ID)))
	})
}

// setCordon sets cordoned.log.dirs of a node, or deletes it for nil. Kafka accepts that only through
// the node itself. Millrace accepts it through any node.
func setCordon(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, id int32, value *string) error {
	change := client.SettingsChange(client.BrokerResource(id), map[string]*string{"cordoned.log.dirs": value})
	direct := s.IsUp(id)
	return askOther(ctx, cl, id, func(ctx context.Context, broker kmsg.Requestor) error {
		if direct {
			broker, direct = cl.Raw.Broker(int(id)), false
		}
		return client.AlterSettings(ctx, broker, change)
	})
}

// unregister removes a node that has neither replicas nor a vote.
func unregister(ctx context.Context, cl *client.Cluster, id int32) error {
	request := kmsg.NewPtrUnregisterBrokerRequest()
	request.BrokerID = id
	err := askOther(ctx, cl, id, func(ctx context.Context, broker kmsg.Requestor) error {
		response, err := request.RequestWith(ctx, broker)
		if err != nil || response.ErrorCode == kerr.BrokerIDNotRegistered.Code {
			return err
		}
		return client.CodeError(response.ErrorCode, response.ErrorMessage)
	})
	if errors.Is(err, kerr.InvalidRequest) {
		return problem.New(problem.Failed, "still_running", fmt.Sprintf("the controller does not unregister node %d: %v", id, err),
			fmt.Sprintf("a node without a cordon, or with topics that this user cannot see, stays while it runs; "+
				"if millrace cluster info shows a super user no replicas on node %d, stop it and run the command again", id))
	}
	return err
}

// unregisterController removes a controller that has given up its vote.
func unregisterController(ctx context.Context, cl *client.Cluster, id int32, report progress.Func) error {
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
			report.Tell("note: these brokers cannot unregister controllers; Kafka before 4.4 keeps the registration of node %d", id)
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
