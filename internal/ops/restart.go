package ops

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops/problem"
)

// StopEffects lists what would happen if a node stopped now.
type StopEffects struct {
	Node        int32                  `json:"node"`
	Safe        bool                   `json:"safe"`
	Running     bool                   `json:"running"`
	Quorum      string                 `json:"quorum"` // why the quorum would lose its majority, or ""
	Offline     []client.PartitionName `json:"offline"`
	UnderMinISR []client.PartitionName `json:"under_min_isr"`
	DiskFull    []client.PartitionName `json:"disk_full"` // partitions that would have only replicas on full disks
	Stalled     []client.PartitionName `json:"stalled"`   // partitions that would wait for a demoted replica that lags

	fewVoters   bool                   // the quorum needs each of its voters
	fewReplicas []client.PartitionName // partitions that need each of their replicas
	controller  bool                   // the node is not a broker
	unseen      error                  // set if the lists may be incomplete
	allUp       bool                   // each node has responded
	demoted     []int32                // other nodes that a demotion keeps out of the ISRs
	broken      nodePairs              // broken network paths
}

// CheckStop finds the effects of stopping a node. It repeats the check for the time wait, until the
// stop is safe. It returns an error if it has found no effect, but has not seen everything.
func CheckStop(ctx context.Context, cl *client.Cluster, id int32, wait time.Duration) (*StopEffects, error) {
	pause := clock.Backoff{First: 100 * time.Millisecond, Longest: 2 * time.Second}
	for begin := time.Now(); ; {
		d, err := checkStopOnce(ctx, cl, id)
		switch {
		case err != nil:
			return nil, err
		case d.mayPassLater() && time.Since(begin) < wait:
		case d.Safe && d.unseen != nil:
			return nil, d.unseen
		default:
			return d, nil
		}
		if err := pause.Sleep(ctx); err != nil {
			return nil, err
		}
	}
}

func checkStopOnce(ctx context.Context, cl *client.Cluster, id int32) (*StopEffects, error) {
	s, err := SurveyVotes(ctx, cl)
	if err != nil {
		return nil, err
	}
	if err := s.CheckExists(id); err != nil {
		return nil, err
	}
	if slices.Contains(s.ControllerIDs, id) { // a broker that hangs would delay the partitions
		return s.effectsOfStop(id), nil
	}
	if err := withCurrent(ctx, cl, func(ctx context.Context, current *client.Cluster, _ client.Currency) error {
		all, err := current.PartitionsWithMoves(ctx)
		if err != nil {
			return err
		}
		// Only the settings of the node's topics matter.
		s.Partitions = slices.DeleteFunc(all, func(p client.PartitionState) bool { return !slices.Contains(p.Replicas, id) })
		s.MinISR, s.Gaps.MinISR, err = current.MinISR(ctx, s.Partitions)
		return err
	}); err != nil {
		return nil, err
	}
	// The reports also name broken paths, which nothing else reveals while they carry no replication.
	looksHealthy := len(s.Running()) == len(s.Nodes) && len(s.Outdated) == 0
	if looksHealthy || slices.ContainsFunc(s.Partitions, func(p client.PartitionState) bool { return len(p.ISR) < len(p.Replicas) }) {
		s.readDemotions(ctx, cl)
	}
	d := s.effectsOfStop(id)
	if d.controller && d.Running { // before 4.0, Kafka does not list a broker that is down
		return d, nil
	}
	if len(d.Offline)+len(d.UnderMinISR)+len(d.Stalled) > 0 {
		for _, other := range s.Demotions() {
			if other.Automatic && other.Node != id {
				d.demoted = append(d.demoted, other.Node)
			}
		}
	}
	s.Gaps.Topics = cl.HiddenTopics(ctx)
	unknown := "there may be further effects"
	if d.Safe {
		unknown = fmt.Sprintf("it is unknown whether node %d can be stopped", id)
	}
	d.unseen = problem.NoVerdict(unknown, s.Gaps.Topics, s.Gaps.MinISR, s.missingReports(id))
	d.allUp = len(s.Running()) == len(s.Nodes)
	return d, nil
}

// missingReports returns why demotions and broken paths are unknown, or nil. The report of the node
// that stops is not needed, because a restart may be the remedy for its silence.
func (s *Snapshot) missingReports(stopping int32) error {
	for _, id := range s.Running() {
		if id != stopping && !slices.ContainsFunc(s.Reported, func(n observe.Node) bool { return n.ID == id }) {
			return s.Gaps.Reports
		}
	}
	return nil
}

// mayPassLater reports whether the check has not passed, and waiting can change that. While a node is
// down, a user with ACLs for single topics cannot tell whether they cover all topics.
func (d *StopEffects) mayPassLater() bool {
	lacksPermission := problem.IsDenial(d.unseen) && d.allUp
	return (!d.Safe || d.unseen != nil) && len(d.fewReplicas) == 0 && !lacksPermission
}

// effectsOfStop counts only intact replicas on nodes that work. A node or a disk that has just
// failed is still listed as in sync.
func (s *Snapshot) effectsOfStop(id int32) *StopEffects {
	d := &StopEffects{Node: id, Running: s.Responds(id), Offline: []client.PartitionName{},
		UnderMinISR: []client.PartitionName{}, DiskFull: []client.PartitionName{}, Stalled: []client.PartitionName{}}
	// Kafka also omits a broker that lacks the listener of the command. Only its replicas show it.
	hasReplicas := slices.ContainsFunc(s.Partitions, func(p client.PartitionState) bool { return slices.Contains(p.Replicas, id) })
	d.controller = s.Node(id) == nil && !hasReplicas
	d.broken = s.brokenPaths()
	if running, down := s.OtherVoters(id); s.Votes(id) && 2*len(running) <= len(s.Quorum.Voters) {
		d.Quorum = fmt.Sprintf("the metadata quorum would lose its majority: %d of %s would run", len(running), text.Counted(len(s.Quorum.Voters), "voter"))
		d.fewVoters = len(s.Quorum.Voters) < 3
		if len(down) > 0 {
			d.Quorum += fmt.Sprintf(" (down: %s)", text.JoinNumbers(down))
		}
	} else if s.Votes(id) && 2*d.broken.mostReached(running) <= len(s.Quorum.Voters) {
		d.Quorum = fmt.Sprintf("the metadata quorum would lose its majority: the voters %s do not reach each other", text.JoinNumbers(running))
	}
	lagging := s.laggingDemoted()
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if !slices.Contains(p.ISR, id) {
			continue
		}
		stay := slices.DeleteFunc(slices.Clone(p.ISR), func(other int32) bool {
			return other == id || !s.works(other) || s.Node(other).HasLost(p.PartitionName)
		})
		hasRoom := func(id int32) bool { return s.IsUp(id) && !s.Node(id).RefusesProducers(p.PartitionName) }
		isMissing := func(id int32) bool { return slices.Contains(p.Replicas, id) && !slices.Contains(p.ISR, id) }
		switch {
		case len(stay) == 0:
			d.Offline = append(d.Offline, p.PartitionName)
		case d.broken.mostReached(stay) < s.MinISR[p.Topic]:
			d.UnderMinISR = append(d.UnderMinISR, p.PartitionName)
		case hasRoom(id) && !slices.ContainsFunc(stay, hasRoom):
			d.DiskFull = append(d.DiskFull, p.PartitionName)
		case 2*len(stay) <= len(p.Replicas) && slices.ContainsFunc(lagging, isMissing):
			// Without a majority the leader waits for demoted replicas, whatever min.insync.replicas is.
			d.Stalled = append(d.Stalled, p.PartitionName)
		}
		if p.Move == nil && len(p.Replicas) <= max(s.MinISR[p.Topic], 1) {
			d.fewReplicas = append(d.fewReplicas, p.PartitionName)
		}
	}
	d.Safe = d.Quorum == "" && len(d.Offline)+len(d.UnderMinISR)+len(d.DiskFull)+len(d.Stalled) == 0
	return d
}

// WhySafe says why a safe stop has no effect.
func (d *StopEffects) WhySafe() string {
	switch {
	case d.controller && d.Running:
		return "the quorum keeps its majority, and a controller has no partitions"
	case d.controller:
		return "it does not take part in the quorum now"
	case !d.Running:
		return "it does not serve clients now"
	}
	return "the quorum keeps its majority, and each partition enough in-sync replicas"
}

// Err returns nil if the stop is safe, and otherwise an error with its effects.
func (d *StopEffects) Err() error {
	if d.Safe {
		return nil
	}
	var reasons []string
	if d.Quorum != "" {
		reasons = append(reasons, d.Quorum)
	}
	if n := len(d.Offline); n > 0 {
		reasons = append(reasons, fmt.Sprintf("%s would go offline (%s)", text.Counted(n, "partition"), client.FormatPartitions(d.Offline)))
	}
	if n := len(d.UnderMinISR); n > 0 {
		reasons = append(reasons,
			fmt.Sprintf("%s would refuse records with acks=all (%s)", text.Counted(n, "partition"), client.FormatPartitions(d.UnderMinISR)))
	}
	if n := len(d.DiskFull); n > 0 {
		reasons = append(reasons,
			fmt.Sprintf("%s would have only replicas on full disks (%s)", text.Counted(n, "partition"), client.FormatPartitions(d.DiskFull)))
	}
	if n := len(d.Stalled); n > 0 {
		reasons = append(reasons,
			fmt.Sprintf("%s would stall until a demoted replica has caught up (%s)", text.Counted(n, "partition"), client.FormatPartitions(d.Stalled)))
	}
	if d.unseen != nil {
		reasons = append(reasons, d.unseen.Error())
	}
	return problem.New(problem.Unhealthy, "unsafe", fmt.Sprintf("do not stop node %d now: %s", d.Node, strings.Join(reasons, "; ")), d.remedy())
}

// remedy says what would make the stop safe.
func (d *StopEffects) remedy() string {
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
	if needs == nil && len(d.broken) > 0 {
		return fmt.Sprintf("fix the broken network path between node %d and node %d first; --wait 10m repeats the check", d.broken[0][0], d.broken[0][1])
	}
	if needs == nil && d.demoted != nil {
		return fmt.Sprintf("node %s is demoted because it is slow: fix or restart it first; --wait 10m repeats the check", text.JoinNumbers(d.demoted))
	}
	if needs == nil {
		return "start the nodes that are down, and let them catch up; --wait 10m repeats the check"
	}
	return "waiting does not help: a stop needs " + strings.Join(needs, ", and ")
}
