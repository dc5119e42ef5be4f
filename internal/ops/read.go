package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/node/observe"
)

// Read takes a snapshot for a verdict on health. It waits for no node to return: a part that cannot
// be read becomes a gap.
func Read(ctx context.Context, cl *client.Cluster) (*Snapshot, error) {
	s := &Snapshot{At: time.Now(), Features: map[string]int16{}}
	// A slow bucket or a silent broker delays the reports, so they are read beside the rest.
	var reports sync.WaitGroup
	defer reports.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reports.Go(func() { s.Buckets, s.Gaps.Buckets = cl.Buckets(ctx) })
	var report *observe.Report
	var reportErr error
	reports.Go(func() { report, reportErr = askForReport(ctx, cl) })

	current, currency := cl.Current(ctx)
	id, brokers, err := current.AllBrokers(ctx)
	if err != nil {
		return nil, err
	}
	s.ClusterID = id
	for _, b := range brokers {
		s.Nodes = append(s.Nodes, nodeOf(b))
	}
	if q := currency.Quorum; q != nil {
		if len(q.Controllers(s.IDs())) > 0 { // such a member may be a broker
			s.Unlisted = current.Unlisted(ctx, brokers).Brokers()
		}
		s.Controllers, currency.QuorumErr = current.Controllers(ctx, q, s.allBrokers())
	}
	s.SetQuorum(currency)
	if err := s.readPartitions(ctx, current); err != nil {
		return nil, err
	}
	if err := s.readVersions(ctx, cl); err != nil {
		return nil, err
	}
	if err := s.ReadDetails(ctx, current); err != nil {
		return nil, err
	}
	reports.Wait()
	s.setReport(report, reportErr)
	// A broker may have paused, or may have just started.
	if reportErr == nil && (s.Gaps.Reports != nil || s.GroupsMissing) {
		s.setReport(askForReport(ctx, cl, namesOfGroupsWithMembers(ctx, cl)...))
	}
	// Brokers that are down explain these errors, and are reported anyway.
	if len(s.Running()) == 0 && s.QuorumErr != nil {
		s.Gaps.Quorum = client.Gap("the metadata quorum", s.QuorumErr)
		s.QuorumErr = nil
	}
	if s.Buckets == nil && len(s.Running()) < len(s.Nodes) {
		s.Gaps.Buckets = nil
	}
	return s, ctx.Err()
}

// SetQuorum takes the quorum from the search for current metadata.
func (s *Snapshot) SetQuorum(c client.Currency) {
	switch {
	case c.QuorumErr == nil:
		s.Quorum, s.Gaps.Metadata = c.Quorum, c.Gap
	case client.IsDenial(c.QuorumErr):
		s.Gaps.Quorum = client.ErrClusterHidden
	case client.Is(c.QuorumErr, client.Unreachable): // other clients may reach that broker
		s.Gaps.Quorum = client.Gap("the metadata quorum", c.QuorumErr)
	default:
		s.QuorumErr = c.QuorumErr
	}
}

// allBrokers returns the ids of the brokers, with those that lack the listener of this client.
func (s *Snapshot) allBrokers() []int32 { return append(s.IDs(), s.Unlisted...) }

// askForReport returns the nodes, and the groups with members. With names it asks only for those.
func askForReport(ctx context.Context, cl *client.Cluster, names ...string) (*observe.Report, error) {
	observer := cl.Observer()
	defer observer.Close()
	return observer.Ask(ctx, observe.Query{Nodes: true, Groups: true, WithMembers: true, GroupNames: names, Ages: true})
}

// namesOfGroupsWithMembers returns the names for a query, or nil if they are unknown or too many.
// Releases up to 0.10.0 ignore Query.WithMembers. Without names they report all groups, which fails
// if very many are abandoned.
func namesOfGroupsWithMembers(ctx context.Context, cl *client.Cluster) []string {
	ctx, cancel := context.WithTimeout(ctx, min(cl.Timeout, 2*time.Second))
	defer cancel()
	listed, err := groupinfo.List(ctx, cl, groupinfo.StatesWithMembers...)
	// An empty list would select all groups, so the empty name is added, which matches none.
	names := append(groupinfo.Names(listed), "")
	if _, tooLong := observe.DecodeQuery(observe.Request(&observe.Query{GroupNames: names})); err != nil || tooLong != nil {
		return nil
	}
	return names
}

// setReport takes the result of askForReport. The snapshot must know which brokers run.
func (s *Snapshot) setReport(report *observe.Report, err error) {
	s.Gaps.Reports = nil
	running := s.Running()
	if err != nil {
		// Brokers that are down explain the error, and are reported anyway.
		if !errors.Is(err, client.ErrNoReports) && len(running) == len(s.Nodes) {
			s.Gaps.Reports = client.Gap("the reports of the brokers", err)
		}
		return
	}
	s.Reported, s.Groups = report.Nodes, report.Groups
	s.GroupsMissing = report.GroupsMissing && len(running) == len(s.Nodes)
	silent := s.idsWhere(func(n *Node) bool { return n.Up && slices.Contains(report.Silent, n.ID) })
	if len(silent) > 0 && !report.Upgrading {
		s.Gaps.Reports = fmt.Errorf("broker %s runs, but has not sent its report", text.JoinNumbers(silent))
	}
}

func (s *Snapshot) readPartitions(ctx context.Context, cl *client.Cluster) (err error) {
	s.Partitions, err = cl.PartitionsWithMoves(ctx)
	switch {
	case isSilence(err):
		s.Gaps.Topics = client.Gap("the partitions", err)
	case err != nil:
		return err
	default:
		s.Gaps.Topics = cl.HiddenTopics(ctx)
	}
	return nil
}

// isSilence reports whether a broker has not responded. readVersions then names that broker.
func isSilence(err error) bool {
	return client.Is(err, client.Timeout) || client.Is(err, client.Unreachable)
}

// readVersions requests the API versions of every broker at its advertised address.
func (s *Snapshot) readVersions(ctx context.Context, cl *client.Cluster) error {
	limited, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	responses := make([]*kmsg.ApiVersionsResponse, len(s.Nodes))
	var asking sync.WaitGroup
	for i := range s.Nodes {
		if n := &s.Nodes[i]; !n.Fenced {
			asking.Go(func() { responses[i], n.Unreachable = cl.Versions(limited, n.ID) })
		}
	}
	asking.Wait()
	for i, response := range responses {
		if response == nil {
			continue
		}
		n := &s.Nodes[i]
		n.Up = true
		n.Release, n.APIs = client.KafkaRelease(response), len(response.ApiKeys)
		for _, f := range response.FinalizedFeatures {
			s.Features[f.Name] = f.MaxVersionLevel
		}
	}
	return ctx.Err()
}

// ReadDetails adds the parts that cost a request to each broker, or for each topic: disks, settings,
// and the brokers with outdated metadata. The snapshot must have its nodes, quorum and partitions.
func (s *Snapshot) ReadDetails(ctx context.Context, cl *client.Cluster) (err error) {
	var reading sync.WaitGroup
	defer reading.Wait()
	running := s.Running()
	reading.Go(func() { s.Outdated = cl.Outdated(ctx, running) })
	if s.Quorum != nil {
		reading.Go(func() { s.ConfiguredVoters, s.Gaps.ConfiguredVoters = ConfiguredVoters(ctx, cl, running) })
		brokers := len(s.allBrokers())
		reading.Go(func() { s.readBlockedTopics(ctx, cl, running, brokers) })
	}
	if errors.Is(s.Gaps.Quorum, client.ErrClusterHidden) { // the disks need the same permission
		s.Gaps.Disks = client.ErrClusterHidden
	} else {
		reading.Go(func() { s.addLogDirs(cl.AskForLogDirs(ctx, running)) })
	}
	s.MinISR, s.Gaps.MinISR, err = cl.MinISR(ctx, s.Partitions)
	if err != nil {
		s.Gaps.MinISR = client.Gap("min.insync.replicas", err)
	}
	if isSilence(err) {
		return nil
	}
	return err
}

// addLogDirs adds nothing for a broker without this API.
func (s *Snapshot) addLogDirs(responses []client.BrokerDirs) {
	for _, r := range responses {
		if r.Err == nil {
			s.Node(r.Broker).LogDirs = logDirsOf(r.Dirs)
		} else if !client.IsUnsupported(r.Err) {
			s.Gaps.Disks = cmp.Or(s.Gaps.Disks, r.Gap())
		}
	}
}

// CopyDetails takes the results of ReadDetails from an earlier snapshot, and with them its age.
func (s *Snapshot) CopyDetails(earlier *Snapshot) {
	s.At = earlier.At
	s.Outdated = earlier.Outdated
	s.MinISR, s.Gaps.MinISR = earlier.MinISR, earlier.Gaps.MinISR
	s.ConfiguredVoters, s.Gaps.ConfiguredVoters = earlier.ConfiguredVoters, earlier.Gaps.ConfiguredVoters
	s.Blocked, s.Gaps.Blocked = earlier.Blocked, earlier.Gaps.Blocked
	s.Gaps.Disks = earlier.Gaps.Disks
	for i := range s.Nodes {
		if n, was := &s.Nodes[i], earlier.Node(s.Nodes[i].ID); n.Up && was != nil {
			n.LogDirs = was.LogDirs
		}
	}
}
