package clusterinfo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// Health lists the problems of a cluster.
type Health struct {
	Healthy bool `json:"healthy"`
	// Controller: the reason why no controller responds, or ""
	Controller      string                 `json:"controller"`
	Unreachable     []int32                `json:"unreachable"` // brokers
	Fenced          []int32                `json:"fenced"`      // brokers without heartbeats
	Behind          []int32                `json:"voters_behind"`
	ControllersDown []int32                `json:"controllers_down"` // voters that are not brokers
	WithoutListener []int32                `json:"without_listener"` // brokers that lack the listener of the command
	Offline         []client.PartitionName `json:"offline"`
	UnderMinISR     []client.PartitionName `json:"under_min_isr"`
	UnderReplicated []client.PartitionName `json:"under_replicated"`
	Disks           []DiskTrouble          `json:"log_directories"`
	Bucket          []observe.Finding      `json:"bucket"` // problems of tiered storage
	// Quorum: how the voters differ from the settings, or are too few for a cluster of this size
	Quorum []string `json:"quorum"`
	Notes  []string `json:"notes"` // weaknesses that do not fail the check
	// Moving and DiskMoves are no problems.
	Moving    []client.Move `json:"moving"`
	DiskMoves []DiskMove    `json:"disk_moves"`
	// Unchecked: what could not be seen; with such an entry the cluster does not count as healthy
	Unchecked []string `json:"unchecked"`

	gaps []error
}

// Health lists the problems of brokers, quorum, disks and partitions.
func (s *State) Health() Health {
	found := client.AssessPartitions(s.Partitions, s.MinISR)
	h := Health{
		Unreachable: client.EmptyIfNil(s.Unreachable), Fenced: client.EmptyIfNil(s.fenced()), Disks: client.EmptyIfNil(s.Disks),
		Offline: client.EmptyIfNil(found.Offline), UnderMinISR: client.EmptyIfNil(found.UnderMinISR), UnderReplicated: client.EmptyIfNil(found.UnderReplicated),
		Moving: client.EmptyIfNil(found.Moving), DiskMoves: client.EmptyIfNil(s.DiskMoves),
		Behind: []int32{}, Quorum: []string{}, Notes: []string{}, Unchecked: []string{}, Bucket: []observe.Finding{},
	}
	if s.QuorumErr != nil {
		f := cli.Explain(s.QuorumErr)
		if h.Controller = f.Message; f.Exit == cli.ExitTimeout {
			h.Controller = "the metadata quorum has no leader, or its leader cannot be reached"
		}
	} else if s.Quorum != nil {
		h.Behind = s.Quorum.Behind()
	}
	down, _ := client.DownControllers(s.Controllers)
	h.ControllersDown, h.WithoutListener = client.EmptyIfNil(down), client.EmptyIfNil(s.Unlisted)
	for _, p := range s.ControllerProblems() {
		if p.harmless {
			h.Notes = append(h.Notes, p.Text+"; "+p.Fix)
		}
	}
	for _, p := range s.VoterProblems {
		if p.harmless {
			h.Notes = append(h.Notes, p.Text)
		} else {
			h.Quorum = append(h.Quorum, p.Text)
		}
	}
	for _, id := range s.Cordoned {
		h.Notes = append(h.Notes, fmt.Sprintf("broker %d is cordoned and gets no new partitions", id))
	}
	h.Notes = append(h.Notes, s.DirectoryCordons()...)
	for _, f := range observe.AssessBuckets(s.Buckets) {
		if f.Problem {
			h.Bucket = append(h.Bucket, f)
		} else {
			h.Notes = append(h.Notes, f.Text)
		}
	}
	gaps := []error{s.Gaps.Quorum, s.Gaps.Topics, s.Gaps.MinISR, s.Gaps.Disks, s.Gaps.Buckets}
	// The setting tells whether a broker without a vote should have one.
	if s.Gaps.Voters != nil && slices.ContainsFunc(s.Brokers, func(b client.BrokerState) bool { return !slices.Contains(s.Quorum.VoterIDs(), b.ID) }) {
		gaps = append(gaps, s.Gaps.Voters)
	} else if s.Gaps.Voters != nil {
		h.Notes = append(h.Notes, "each broker votes, but "+cli.Explain(s.Gaps.Voters).Message)
	}
	for _, gap := range gaps {
		if gap != nil && !slices.Contains(h.Unchecked, cli.Explain(gap).Message) {
			h.gaps, h.Unchecked = append(h.gaps, gap), append(h.Unchecked, cli.Explain(gap).Message)
		}
	}
	h.Healthy = len(h.problems())+len(h.Unchecked) == 0
	return h
}

// problems describes the problems, with the worst first.
func (h *Health) problems() []string {
	var all []string
	add := func(n int, noun, rest, which string) {
		if n > 0 {
			all = append(all, fmt.Sprintf("%s %s (%s)", cli.Counted(n, noun), rest, which))
		}
	}
	if h.Controller != "" {
		all = append(all, "no controller responds ("+h.Controller+")")
	}
	add(len(h.Unreachable), "broker", "cannot be reached", cli.JoinNumbers(h.Unreachable))
	add(len(h.WithoutListener), "broker", "without the listener to which this command is connected", cli.JoinNumbers(h.WithoutListener))
	add(len(h.Fenced), "broker", "fenced", cli.JoinNumbers(h.Fenced))
	add(len(h.ControllersDown), "controller", "down", cli.JoinNumbers(h.ControllersDown))
	behind := slices.DeleteFunc(slices.Clone(h.Behind), func(id int32) bool { return slices.Contains(h.ControllersDown, id) })
	add(len(behind), "voter", "behind in the metadata quorum", cli.JoinNumbers(behind))
	all = append(all, h.Quorum...)
	for _, d := range h.Disks {
		all = append(all, fmt.Sprintf("%s of broker %d %s", d.Path, d.Broker, d.What))
	}
	add(len(h.Offline), "partition", "offline", client.FormatPartitions(h.Offline))
	add(len(h.UnderMinISR), "partition", "under min ISR", client.FormatPartitions(h.UnderMinISR))
	add(len(h.UnderReplicated), "partition", "under-replicated", client.FormatPartitions(h.UnderReplicated))
	for _, f := range h.Bucket {
		all = append(all, f.Text)
	}
	return all
}

// Sentence describes the health on one line.
func (h *Health) Sentence() string {
	problems, unchecked := strings.Join(h.problems(), ", "), strings.Join(h.Unchecked, "; ")
	switch {
	case problems != "" && slices.ContainsFunc(h.gaps, client.IsDenial): // the problems explain other gaps
		return problems + "; there may be more, because " + unchecked
	case problems != "":
		return problems
	case unchecked != "":
		return "unknown: " + unchecked
	}
	sentence := "all partitions have a leader, and all replicas are in sync"
	if len(h.Moving) > 0 {
		sentence += " except the new ones of " + client.FormatMoves(h.Moving)
	}
	if n := len(h.DiskMoves); n > 0 {
		var names []client.PartitionName
		for _, m := range h.DiskMoves {
			names = append(names, m.PartitionName)
		}
		sentence += fmt.Sprintf("; %s between disks (%s)", cli.Counted(n, "move"), client.FormatPartitions(names))
	}
	return sentence
}

// Failure returns nil for a healthy cluster, and otherwise an error with its problems.
func (h *Health) Failure() error {
	if len(h.problems()) == 0 {
		return cli.NoVerdict("the health of the cluster is unknown", h.gaps...)
	}
	hint := "run millrace doctor --only cluster to find the cause"
	if len(h.WithoutListener) > 0 {
		hint = cli.Explain(client.LacksListener(h.WithoutListener...)).Hint
	}
	if h.Controller != "" {
		hint = "a majority of the voters must run and reach each other; see the logs of the voters"
	}
	if len(h.Offline)+len(h.UnderMinISR)+len(h.UnderReplicated) > 0 {
		hint = hint + "; millrace cluster partitions --offline --under-min-isr --under-replicated lists the partitions"
	}
	return cli.NewFailure(cli.ExitUnhealthy, "unhealthy", h.Sentence(), hint)
}
