package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/cli/clusterinfo"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

func newDecommission() *cobra.Command {
	c := &cobra.Command{
		Use:   "decommission ID [--throttle RATE] [--yes | --dry-run] | ID --cancel",
		Short: "Take a node out of the cluster, whether it runs or is dead",
		Long: `The steps are:

  1. Cordon the node (cordoned.log.dirs=*), so that it gets no new partitions.
  2. If it votes in the metadata quorum, give a vote to an observer and remove its own.
  3. Copy its replicas to other nodes, including those of internal topics.
  4. Unregister it. A node that runs then closes its listeners, and may be switched off.

A node with only the controller role has no replicas, so it needs only the steps 2 and 4. Its vote goes to another such node, if one
runs as an observer. A dead controller must be taken out, too, because it keeps the level of the cluster from rising.

The command refuses if a partition of the node has no leader, if too few nodes or too little space would be left for the replicas, or
if no majority of the remaining voters runs. It also refuses if too few nodes would be left to create an internal topic that does not
exist yet, such as __consumer_offsets before the first group.

` + interruptionHelp + "\n\n" + cli.ConsentHelp,
		Example: `  millrace cluster decommission 2 --dry-run
  millrace cluster decommission 2 --throttle 50MB/s
  millrace cluster decommission 2 --cancel`,
		Args:              cli.Needs("ID"),
		ValidArgsFunction: connect.Complete(connect.EveryNode),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	f := addPlanFlags(c, "keep the node: cancel its moves, and remove the throttle and the cordon")
	c.RunE = withNode(flags, func(ctx context.Context, cl *client.Cluster, id int32) error {
		v, err := surveyAll(ctx, cl)
		if err != nil {
			return err
		}
		switch err := v.checkExists(id); {
		case err != nil:
			return err
		case f.cancel:
			return f.keep(ctx, cl, v.survey, id)
		case v.survey.Node(id) == nil:
			return f.decommissionController(ctx, cl, v, id)
		}
		return f.decommission(ctx, cl, v, id)
	})
	return c
}

// withNode returns the RunE of a command whose argument is the id of a node.
func withNode(flags *connect.Flags, run func(ctx context.Context, cl *client.Cluster, id int32) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		id, err := strconv.ParseInt(args[0], 10, 32)
		if err != nil || id < 0 {
			return cli.Usage(c, fmt.Errorf("%q is not the id of a node; millrace cluster info shows the ids", args[0]))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(c.Context(), cl, int32(id))
	}
}

type decommissionDocument struct {
	planDocument
	Node      int32   `json:"node"`
	Votes     bool    `json:"votes"`      // the node is a voter
	NewVoters []int32 `json:"new_voters"` // the observers that get a vote
	// Setting names the voters afterwards, in the form that the nodes use. It is empty until then.
	Setting string `json:"voters_setting"`
}

// planDeparture plans the moves of a leaving node, or says why its records are not safe elsewhere.
func planDeparture(s *survey.Cluster, id int32) (*plan, error) {
	var offline []client.PartitionName
	for i := range s.Partitions {
		if p := &s.Partitions[i]; p.Offline() && slices.Contains(p.Replicas, id) {
			offline = append(offline, p.PartitionName)
		}
	}
	if len(offline) > 0 {
		return nil, cli.NewFailure(cli.ExitFailed, "would_lose_records",
			fmt.Sprintf("node %d may have the only copy of records: no running node is known to have all records of %s", id, client.FormatPartitions(offline)),
			"start the nodes of these partitions; if their disks are lost, delete the topics, or accept the loss with unclean.leader.election.enable=true")
	}
	return makePlan(s, id)
}

// prepareDeparture plans the moves and the votes for a leaving node. It changes nothing.
func (f *planFlags) prepareDeparture(ctx context.Context, cl *client.Cluster, v *votes, id int32) (*decommissionDocument, *executor, error) {
	if err := checkSeesAllReplicas(ctx, cl, id); err != nil {
		return nil, nil, err
	}
	p, err := planDeparture(v.survey, id)
	if err != nil {
		return nil, nil, err
	}
	d, err := v.planVotes(ctx, cl, id, p)
	if err != nil {
		return nil, nil, err
	}
	if err := checkInternalTopics(ctx, cl, v.survey, id); err != nil {
		return nil, nil, err
	}
	e, err := f.throttle.newExecutor(ctx, cl, v.survey, p)
	return d, e, err
}

// planVotes adds the changes of the voters to the plan for a leaving node.
func (v *votes) planVotes(ctx context.Context, cl *client.Cluster, id int32, p *plan) (*decommissionDocument, error) {
	d := &decommissionDocument{
		planDocument: planDocument{Schema: "millrace.cluster.decommission/v1", plan: p}, Node: id, Votes: v.votes(id), NewVoters: []int32{},
	}
	if d.Votes {
		d.NewVoters = client.EmptyIfNil(v.successors(id, v.candidates(ctx, cl, id)))
		if err := v.checkRemoval(id, d.NewVoters); err != nil {
			return nil, err
		}
		if left := len(v.Voters) - 1 + len(d.NewVoters); left < 3 {
			p.Notes = append(p.Notes,
				fmt.Sprintf("no observer can take the vote, so the metadata quorum will have %s and survive no failure", cli.Counted(left, "voter")))
		}
	}
	return d, nil
}

// checkSeesAllReplicas returns an error if a topic may be hidden. Its replica on the leaving node
// would be lost.
func checkSeesAllReplicas(ctx context.Context, cl *client.Cluster, id int32) error {
	return cli.NoVerdict(fmt.Sprintf("node %d may have replicas that the plan would miss", id), cl.HiddenTopics(ctx))
}

// checkInternalTopics returns an error if an internal topic could not be created after a node has
// left.
func checkInternalTopics(ctx context.Context, cl *client.Cluster, s *survey.Cluster, leaving int32) error {
	var brokers, open int
	for _, n := range s.Nodes {
		if n.ID != leaving && !n.Unregistered {
			if brokers++; !n.Cordoned {
				open++
			}
		}
	}
	blocked, err := retry.Get(ctx, cl, func(ctx context.Context) (*clusterinfo.BlockedTopics, error) {
		return clusterinfo.FindBlockedTopics(ctx, cl, s.Partitions, without(s.Running(), leaving), brokers, open)
	})
	if err != nil {
		return cli.NoVerdict(fmt.Sprintf("it is unknown whether the internal topics can be created without node %d", leaving),
			client.Gap("the settings of the brokers", err))
	}
	if blocked == nil {
		return nil
	}
	return cli.NewFailure(cli.ExitFailed, "too_few_nodes", fmt.Sprintf("without node %d, %s", leaving, blocked.Sentence()), blocked.Remedy())
}

// surveyAll returns the quorum with a new survey of the nodes and the partitions.
func surveyAll(ctx context.Context, cl *client.Cluster) (*votes, error) {
	s, err := survey.Take(ctx, cl)
	if err != nil {
		return nil, err
	}
	return readMembers(ctx, cl, s)
}

func (f *planFlags) decommission(ctx context.Context, cl *client.Cluster, v *votes, id int32) error {
	s := v.survey
	d, e, err := f.prepareDeparture(ctx, cl, v, id)
	if err != nil {
		return err
	}
	if *f.output != "json" {
		if err := errors.Join(d.plan.print(e.rate), cli.PrintLine(d.lastSteps())); err != nil {
			return err
		}
	}
	if d.Applied, err = f.consent.Given(*f.output, "changed"); !d.Applied {
		return f.conclude(d, err, "")
	}
	cordon := setCordon(ctx, cl, s, id, new("*"))
	if errors.Is(cordon, kerr.InvalidRequest) || errors.Is(cordon, kerr.InvalidConfig) {
		cli.Tell("note: node %d is not cordoned, so it may get new partitions meanwhile: %v", id, cordon)
	} else if cordon != nil {
		return cordon
	}
	cordoned := cordon == nil
	var earlier *string // the cordons of single directories
	if n := s.Node(id); cordoned && n != nil && !n.Cordoned && len(n.CordonedPaths()) > 0 {
		earlier = new(survey.PathList(n.CordonedPaths()))
		cli.Tell("note: the cordon of node %d replaces that of %s, and --cancel does not set it again", id, *earlier)
	}
	// The plan is made again, because the question may have waited long, and another node may have
	// begun to leave. Of two commands, at least one sees the cordon of the other here.
	if v, err = surveyAll(ctx, cl); err == nil {
		d, e, err = f.prepareDeparture(ctx, cl, v, id)
	}
	if err == nil {
		d.Applied = true
		err = d.carryOut(ctx, e, v.survey)
	} else if cordoned && s.IsUp(id) && !s.Node(id).Cordoned { // the new cordon is the only change
		cordoned = setCordon(context.WithoutCancel(ctx), cl, s, id, earlier) != nil
	}
	if err != nil {
		failure := *cli.Explain(err)
		if cordoned {
			failure.Hint = strings.TrimPrefix(fmt.Sprintf("%s; node %d stays cordoned until millrace cluster decommission %[2]d ends or gets --cancel",
				failure.Hint, id), "; ")
		}
		return &failure
	}
	return f.concludeDeparture(ctx, cl, d, s, s.IsUp(id))
}

// concludeDeparture prints the result for a node that has left.
func (f *planFlags) concludeDeparture(ctx context.Context, cl *client.Cluster, d *decommissionDocument, s *survey.Cluster, wasUp bool) error {
	id := d.Node
	configured, _ := clusterinfo.ConfiguredVoters(ctx, cl, without(s.Running(), id)) // only a note depends on it
	if d.Votes || slices.ContainsFunc(slices.Collect(maps.Values(configured)), func(named []int32) bool { return slices.Contains(named, id) }) {
		if d.Setting = votersSetting(ctx, cl, len(configured) > 0); d.Setting != "" {
			cli.Tell("note: a node with an empty disk finds the cluster only through its settings; before their next start, give all nodes %s", d.Setting)
		}
	}
	if !wasUp {
		return f.conclude(d, nil, fmt.Sprintf("node %d has left the cluster; do not start it again, or it joins as a new node", id))
	}
	return f.conclude(d, nil, fmt.Sprintf("node %d has left the cluster, and may be switched off", id))
}

func (d *decommissionDocument) lastSteps() string {
	text := ""
	switch {
	case len(d.NewVoters) > 0:
		text = fmt.Sprintf("hand the vote of node %d to node %s\n", d.Node, cli.JoinNumbers(d.NewVoters))
	case d.Votes:
		text = fmt.Sprintf("remove the vote of node %d\n", d.Node)
	}
	return text + fmt.Sprintf("unregister node %d", d.Node)
}

// carryOut takes the steps after the cordon. Each of them may be repeated. The vote goes first, because a dead voter
// leaves the quorum without a reserve while the replicas are copied.
func (d *decommissionDocument) carryOut(ctx context.Context, e *executor, s *survey.Cluster) error {
	cl, id := e.cl, d.Node
	if err := d.handOverVote(ctx, cl, s); err != nil {
		return err
	}
	// A node without a cordon may have got new partitions since the plan.
	for p := d.plan; ; {
		err := e.run(ctx, p)
		if err == nil {
			s, err = survey.Take(ctx, cl)
		}
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(s.Partitions, func(p client.PartitionState) bool { return slices.Contains(p.Replicas, id) }) {
			if err := checkSeesAllReplicas(ctx, cl, id); err != nil { // a hidden topic may be new
				return err
			}
			return unregister(ctx, cl, id)
		}
		if p, err = planDeparture(s, id); err != nil {
			return err
		}
	}
}

// handOverVote gives votes to the successors of a leaving voter, and removes its own.
func (d *decommissionDocument) handOverVote(ctx context.Context, cl *client.Cluster, s *survey.Cluster) error {
	if !d.Votes {
		return nil
	}
	for _, successor := range d.NewVoters {
		if err := addVoter(ctx, cl, s, successor, d.Node); err != nil {
			return err
		}
	}
	if err := removeVoter(ctx, cl, d.Node); err != nil {
		return err
	}
	added, err := refillVoters(ctx, cl, d.Node)
	d.NewVoters = append(d.NewVoters, added...)
	return err
}

// keep takes a decommission back. Replicas that have moved, and the vote, do not return.
func (f *planFlags) keep(ctx context.Context, cl *client.Cluster, s *survey.Cluster, id int32) error {
	d, err := f.cancelMoves(ctx, cl, s, id)
	if err != nil {
		return err
	}
	// A node that is down cannot tell whether it is cordoned.
	if n := s.Node(id); n != nil {
		d.Cordon = n.Cordoned || !n.Up
	}
	if d.Cordon && d.Applied {
		if err := setCordon(ctx, cl, s, id, nil); err != nil {
			return err
		}
		if s.IsUp(id) {
			if dirs, err := survey.DescribeDirs(ctx, cl, id, nil); err == nil && dirs.Cordoned { // only a note depends on it
				cli.Tell("note: node %d still shows a cordon, which its configuration file may have; millrace cluster disk uncordon overrides that", id)
			}
		}
		cli.Tell("note: millrace cluster rebalance gives the node its share of replicas again, and millrace cluster voter add %d a vote", id)
	}
	return d.print(*f.output, "millrace.cluster.decommission.cancel/v1")
}

// askOther sends a request to a running broker other than a node that leaves. That node may never
// learn the result of its own removal, so it could not respond.
func askOther(ctx context.Context, cl *client.Cluster, leaving int32, attempt func(context.Context, kmsg.Requestor) error) error {
	turn := 0
	return retry.Do(ctx, cl, func(ctx context.Context) error {
		_, brokers, err := cl.AllBrokers(ctx)
		if err != nil {
			return err
		}
		brokers = slices.DeleteFunc(brokers, func(b client.BrokerState) bool { return b.Fenced || b.ID == leaving })
		if turn++; len(brokers) == 0 {
			return attempt(ctx, cl.Raw)
		}
		return attempt(ctx, cl.Raw.Broker(int(brokers[turn%len(brokers)].ID)))
	})
}

// setCordon sets cordoned.log.dirs of a node, or deletes it for nil. Kafka accepts that only through
// the node itself. Millrace accepts it through any node.
func setCordon(ctx context.Context, cl *client.Cluster, s *survey.Cluster, id int32, value *string) error {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	resource := client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: fmt.Sprint(id)}
	request.Resources = append(request.Resources, client.SettingsChange(resource, map[string]*string{"cordoned.log.dirs": value}))
	direct := s.IsUp(id)
	return askOther(ctx, cl, id, func(ctx context.Context, broker kmsg.Requestor) error {
		if direct {
			broker, direct = cl.Raw.Broker(int(id)), false
		}
		response, err := request.RequestWith(ctx, broker)
		if err != nil || len(response.Resources) == 0 {
			return err
		}
		return client.CodeError(response.Resources[0].ErrorCode, response.Resources[0].ErrorMessage)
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
		return cli.NewFailure(cli.ExitFailed, "still_running", fmt.Sprintf("the controller does not unregister node %d: %v", id, err),
			fmt.Sprintf("a node without a cordon, or with topics that this user cannot see, stays while it runs; "+
				"if millrace cluster info shows a super user no replicas on node %d, stop it and run the command again", id))
	}
	return err
}
