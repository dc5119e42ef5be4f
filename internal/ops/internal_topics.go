package ops

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// internalTopic is a topic that the cluster creates at its first use.
type internalTopic struct {
	name, users    string
	factor, minISR string // names of the topic's settings in a broker; minISR is "" if there is none
}

var internalTopics = [...]internalTopic{
	{meta.OffsetsTopic, "groups", "offsets.topic.replication.factor", ""},
	{meta.TransactionsTopic, "transactions", "transaction.state.log.replication.factor", "transaction.state.log.min.isr"},
	{meta.ShareStateTopic, "share groups", "share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr"},
}

// BlockedTopics are internal topics that do not exist yet, and need more brokers than are
// available.
type BlockedTopics struct {
	open                   int // brokers that take replicas
	names, users, settings []string
}

// FindBlockedTopics returns the internal topics that could not be created if the cluster had that many
// brokers, of which open take replicas. It returns nil if there is none. Each of the brokers in
// asked may create a topic, so the settings of all of them count.
func (s *Snapshot) FindBlockedTopics(ctx context.Context, cl *client.Cluster, asked []int32, brokers, open int) (*BlockedTopics, error) {
	topics := client.TopicsOf(s.Partitions)
	missing := slices.DeleteFunc(slices.Clone(internalTopics[:]), func(t internalTopic) bool { return slices.Contains(topics, t.name) })
	if len(missing) == 0 || len(asked) == 0 {
		return nil, nil
	}
	const (
		onlyInMillrace = "millrace.durability"
		sinceTieRule   = config.Rescue // only releases that recognise a tiebreaker have this setting
		fixed          = "controller.quorum.voters"
		dynamic        = "controller.quorum.bootstrap.servers"
	)
	names := []string{onlyInMillrace, sinceTieRule, fixed, dynamic}
	for _, t := range missing {
		names = append(names, t.factor)
		if t.minISR != "" {
			names = append(names, t.minISR)
		}
	}
	described, err := client.DescribeSettings(ctx, cl.Raw, client.Resources(asked, client.BrokerResource), names...)
	if err != nil {
		return nil, err
	}
	most := map[string]int{} // largest value that would apply, by setting
	for _, r := range described {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return nil, err
		}
		values := map[string]string{}
		for _, c := range r.Configs {
			if c.Value != nil {
				values[c.Name] = *c.Value
			}
		}
		voters := values[fixed]
		if strings.TrimSpace(voters) == "" {
			voters = values[dynamic]
		}
		controllers := 0 // up to 0.10.0 a broker takes each named node for a broker
		if _, ok := values[sinceTieRule]; ok {
			controllers = max(len(s.Controllers), len(s.ControllerIDs))
		}
		for _, t := range missing {
			factor, _ := strconv.Atoi(values[t.factor]) // a broker without the setting has no such topic
			least, _ := strconv.Atoi(values[t.minISR])
			if values[onlyInMillrace] != "" {
				named := 1 + strings.Count(strings.Trim(voters, ", "), ",")
				factor = min(factor, config.MostInternalReplicas(named, controllers, brokers))
			}
			most[t.factor], most[t.minISR] = max(most[t.factor], factor), max(most[t.minISR], least)
		}
	}
	b := &BlockedTopics{open: open}
	for _, t := range missing {
		if most[t.factor] <= open {
			continue
		}
		b.names, b.users = append(b.names, fmt.Sprintf("%s with %d replicas", t.name, most[t.factor])), append(b.users, t.users)
		b.settings = append(b.settings, fmt.Sprintf("%s=%d", t.factor, open))
		if most[t.minISR] > open {
			b.settings = append(b.settings, fmt.Sprintf("%s=%d", t.minISR, open))
		}
	}
	if b.names == nil {
		return nil, nil
	}
	return b, nil
}

// Sentence names the topics and the effect.
func (b *BlockedTopics) Sentence() string {
	return fmt.Sprintf("%s would find no coordinator: only %s can take a replica, and the first use has to create %s",
		strings.Join(b.users, ", "), text.Counted(b.open, "node"), strings.Join(b.names, ", "))
}

// Remedy says how the topics can be created.
func (b *BlockedTopics) Remedy() string {
	if b.open == 0 {
		return "add a node, or remove a cordon"
	}
	return "add a node, or restart the brokers that stay with " + strings.Join(b.settings, " ")
}

// OfInternalTopics is the name of the check for internal topics that cannot be created.
const OfInternalTopics = "internal topics"

// readBlockedTopics sets Snapshot.Blocked. An internal topic needs at most as many brokers as there are
// voters, so the usual cluster costs no request.
func (s *Snapshot) readBlockedTopics(ctx context.Context, cl *client.Cluster, running []int32, brokers int) {
	if brokers >= len(s.Quorum.Voters) || s.Gaps.Topics != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	s.Blocked, s.Gaps.Blocked = s.FindBlockedTopics(ctx, cl, running, brokers, brokers)
}

// checkInternalTopics finds only a weakness, because a cluster need not use each kind of coordinator.
func checkInternalTopics(s *Snapshot) Result {
	r := Result{Check: OfInternalTopics}
	if s.Blocked != nil {
		r.add(Finding{Severity: Weak, Text: s.Blocked.Sentence(), Remedy: s.Blocked.Remedy(), remedyInNote: true})
	} else if s.Gaps.Blocked != nil {
		r.Caveat = "it is unknown whether the brokers suffice for the internal topics, because their settings could not be read"
	}
	return r
}
