package clustercmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

func newRestartCheck() *cobra.Command {
	c := &cobra.Command{
		Use:   "restart-check ID [--wait DURATION]",
		Short: "Check whether a node can be stopped now",
		Long: `The exit code is 3 if stopping the node would have one of these effects:

  the metadata quorum loses its majority
  a partition goes offline, because no other replica is in sync
  a partition refuses records with acks=all, because fewer than min.insync.replicas stay in sync
  a partition refuses all records, because its other replicas are on full disks

For a node with only the controller role, only the quorum matters. Such a node counts as running if the leader of the quorum hears from
it during the check.

The command changes nothing. Stop only one node after each check. --wait ends at once if a partition has too few replicas to pass.

` + cli.GapsHelp,
		Example: `  millrace cluster restart-check 2
  millrace cluster restart-check 2 --wait 10m && ssh node2 systemctl restart millrace`,
		Args:              cli.Needs("ID"),
		ValidArgsFunction: connect.Complete(connect.EveryNode),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	var wait time.Duration
	cli.AddDuration(c, &wait, "wait", 0, "repeat the check for this time until it passes")
	cli.CompleteNoFiles(c, "wait")
	c.RunE = withNode(flags, func(ctx context.Context, cl *client.Cluster, id int32) error {
		begin := time.Now()
		d, err := checkRestart(ctx, cl, id)
		for pause := 100 * time.Millisecond; err == nil && d.mayPassLater() && time.Since(begin) < wait; pause = min(2*pause, 2*time.Second) {
			if err = clock.Sleep(ctx, pause); err == nil {
				d, err = checkRestart(ctx, cl, id)
			}
		}
		if err != nil {
			return err
		}
		if d.Safe && d.unseen != nil {
			return d.unseen
		}
		return d.finish(*output)
	})
	return c
}

// stopEffects lists what would happen if a node stopped now.
type stopEffects struct {
	Schema      string                 `json:"schema"`
	Node        int32                  `json:"node"`
	Safe        bool                   `json:"safe"`
	Running     bool                   `json:"running"`
	Quorum      string                 `json:"quorum"` // why the quorum would lose its majority, or ""
	Offline     []client.PartitionName `json:"offline"`
	UnderMinISR []client.PartitionName `json:"under_min_isr"`
	DiskFull    []client.PartitionName `json:"disk_full"` // partitions that would have only replicas on full disks

	fewVoters   bool                   // the quorum needs each of its voters
	fewReplicas []client.PartitionName // partitions that need each of their replicas
	controller  bool                   // the node is not a broker
	unseen      error                  // set if the lists may be incomplete
	allUp       bool                   // each node has responded
}

func checkRestart(ctx context.Context, cl *client.Cluster, id int32) (*stopEffects, error) {
	v, err := surveyVotes(ctx, cl)
	if err != nil {
		return nil, err
	}
	if err := v.checkExists(id); err != nil {
		return nil, err
	}
	if slices.Contains(v.survey.Controllers, id) { // a broker that hangs would delay the partitions
		return effectsOfStop(id, v, nil, nil), nil
	}
	var partitions []client.PartitionState
	var least map[string]int
	var unread error
	if err := retry.Do(ctx, cl, func(ctx context.Context) (err error) {
		if partitions, err = cl.PartitionsWithMoves(ctx); err == nil {
			// Only the settings of the node's topics matter.
			partitions = slices.DeleteFunc(partitions, func(p client.PartitionState) bool { return !slices.Contains(p.Replicas, id) })
			least, unread, err = cl.MinISR(ctx, partitions)
		}
		return err
	}); err != nil {
		return nil, err
	}
	d := effectsOfStop(id, v, partitions, least)
	if d.controller && d.Running { // before 4.0, Kafka does not list a broker that is down
		return d, nil
	}
	hidden := cl.HiddenTopics(ctx)
	unknown := "there may be further effects"
	if d.Safe {
		unknown = fmt.Sprintf("it is unknown whether node %d can be stopped", id)
	}
	d.unseen, d.allUp = cli.NoVerdict(unknown, hidden, unread), len(v.survey.Running()) == len(v.survey.Nodes)
	return d, nil
}

// mayPassLater reports whether the check has not passed, and waiting can change that. While a node is
// down, a user with ACLs for single topics cannot tell whether they cover all topics.
func (d *stopEffects) mayPassLater() bool {
	lacksPermission := client.IsDenial(d.unseen) && d.allUp
	return (!d.Safe || d.unseen != nil) && len(d.fewReplicas) == 0 && !lacksPermission
}

// effectsOfStop counts only intact replicas on nodes that respond. A node or a disk that has just
// failed is still listed as in sync.
func effectsOfStop(id int32, v *votes, partitions []client.PartitionState, least map[string]int) *stopEffects {
	d := &stopEffects{Schema: "millrace.cluster.restart-check/v1", Node: id, Running: v.isUp(id), Offline: []client.PartitionName{},
		UnderMinISR: []client.PartitionName{}, DiskFull: []client.PartitionName{}}
	// Kafka also omits a broker that lacks the listener of the command. Only its replicas show it.
	d.controller = v.survey.Node(id) == nil && !slices.ContainsFunc(partitions, func(p client.PartitionState) bool { return slices.Contains(p.Replicas, id) })
	if running, down := v.others(id); v.votes(id) && 2*len(running) <= len(v.Voters) {
		d.Quorum = fmt.Sprintf("the metadata quorum would lose its majority: %d of %s would run", len(running), cli.Counted(len(v.Voters), "voter"))
		if d.fewVoters = len(v.Voters) < 3; len(down) > 0 {
			d.Quorum += fmt.Sprintf(" (down: %s)", cli.JoinNumbers(down))
		}
	}
	for i := range partitions {
		p := &partitions[i]
		if !slices.Contains(p.ISR, id) {
			continue
		}
		stay := slices.DeleteFunc(slices.Clone(p.ISR), func(other int32) bool {
			return other == id || !v.survey.IsUp(other) || v.survey.Node(other).HasLost(p.PartitionName)
		})
		hasRoom := func(id int32) bool { return v.survey.IsUp(id) && !v.survey.Node(id).RefusesProducers(p.PartitionName) }
		switch {
		case len(stay) == 0:
			d.Offline = append(d.Offline, p.PartitionName)
		case len(stay) < least[p.Topic]:
			d.UnderMinISR = append(d.UnderMinISR, p.PartitionName)
		case hasRoom(id) && !slices.ContainsFunc(stay, hasRoom):
			d.DiskFull = append(d.DiskFull, p.PartitionName)
		}
		if p.Move == nil && len(p.Replicas) <= max(least[p.Topic], 1) {
			d.fewReplicas = append(d.fewReplicas, p.PartitionName)
		}
	}
	d.Safe = d.Quorum == "" && len(d.Offline)+len(d.UnderMinISR)+len(d.DiskFull) == 0
	return d
}

func (d *stopEffects) finish(output string) (err error) {
	switch {
	case output == "json":
		err = cli.PrintJSON(os.Stdout, d)
	case d.Safe && d.controller && d.Running:
		err = cli.PrintLine(fmt.Sprintf("node %d can be stopped: the quorum keeps its majority, and a controller has no partitions", d.Node))
	case d.Safe && d.controller:
		err = cli.PrintLine(fmt.Sprintf("node %d can be stopped: it does not take part in the quorum now", d.Node))
	case d.Safe && !d.Running:
		err = cli.PrintLine(fmt.Sprintf("node %d can be stopped: it does not serve clients now", d.Node))
	case d.Safe:
		err = cli.PrintLine(fmt.Sprintf("node %d can be stopped: the quorum keeps its majority, and each partition enough in-sync replicas", d.Node))
	}
	if err != nil || d.Safe {
		return err
	}
	var reasons []string
	if d.Quorum != "" {
		reasons = append(reasons, d.Quorum)
	}
	if n := len(d.Offline); n > 0 {
		reasons = append(reasons, fmt.Sprintf("%s would go offline (%s)", cli.Counted(n, "partition"), client.FormatPartitions(d.Offline)))
	}
	if n := len(d.UnderMinISR); n > 0 {
		reasons = append(reasons,
			fmt.Sprintf("%s would refuse records with acks=all (%s)", cli.Counted(n, "partition"), client.FormatPartitions(d.UnderMinISR)))
	}
	if n := len(d.DiskFull); n > 0 {
		reasons = append(reasons,
			fmt.Sprintf("%s would have only replicas on full disks (%s)", cli.Counted(n, "partition"), client.FormatPartitions(d.DiskFull)))
	}
	if d.unseen != nil {
		reasons = append(reasons, d.unseen.Error())
	}
	return cli.NewFailure(cli.ExitUnhealthy, "unsafe", fmt.Sprintf("do not stop node %d now: %s", d.Node, strings.Join(reasons, "; ")), d.remedy())
}

// remedy says what would make the stop safe.
func (d *stopEffects) remedy() string {
	var needs []string
	if d.fewVoters {
		needs = append(needs, "three voters (millrace cluster voter add)")
	}
	if len(d.fewReplicas) > 0 {
		needs = append(needs, fmt.Sprintf("more replicas than min.insync.replicas for %s (millrace cluster move)", client.FormatPartitions(d.fewReplicas)))
	}
	if needs == nil && len(d.DiskFull) > 0 {
		return "free some space on the disks that millrace cluster health names"
	}
	if needs == nil {
		return "start the nodes that are down, and let them catch up; --wait 10m repeats the check"
	}
	return "waiting does not help: a stop needs " + strings.Join(needs, ", and ")
}
