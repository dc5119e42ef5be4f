package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cluster/leftbehind"
	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/meta"
)

// planner is the state of one call of Plan.
type planner struct {
	client *Client
	im     *meta.Image
	link   meta.ClusterLink // with the cluster id that the source has given
	state  *diff.Source
	view   *view // of all topics, with the permissions on them
	plan   linkapi.Plan
}

// Plan says what a new or altered link would copy. It fails if the link could not work: the
// definition is invalid, the source cannot be reached, or a permission is missing.
func (c *Client) Plan(ctx context.Context, im *meta.Image, link *meta.ClusterLink, here diff.Local) (*linkapi.Plan, error) {
	p := &planner{client: c, im: im, link: *link}
	if was := im.ClusterLink(link.Name); was != nil {
		p.link.Retired = link.RetiredAfter(was)
		p.warnOfAlteration(was)
	}
	if err := p.read(ctx, here); err != nil {
		return nil, err
	}
	if obstacle := diff.ACLObstacle(p.state, &p.link, here); obstacle != "" {
		return nil, errors.New(obstacle)
	}
	if err := p.checkPermissions(); err != nil {
		return nil, err
	}
	result := diff.Compare(p.state, im, &p.link, here)
	p.plan.ReplicationFactor = cmp.Or(link.ReplicationFactor, min(here.Rules.ReplicationFactor, int16(im.BrokerCount())))
	p.plan.Skipped = result.Skipped
	p.plan.ACLs = result.ACLs
	p.plan.Warnings = slices.Concat(p.plan.Warnings, result.Problems, result.Notes)

	copied := p.addTopics(ctx)
	if err := p.countGroups(ctx, copied); err != nil {
		return nil, err
	}
	for _, name := range []string{"retention.bytes", "retention.ms"} {
		if _, ok := link.Configs[name]; ok {
			p.warn("-c %s applies only after a topic is taken over; until then the copy deletes the records that the source deletes", name)
		}
	}
	p.warnOfUnusedPatterns()
	p.warnOfOpenCopies(here)
	p.addLeftBehind(ctx)
	return &p.plan, nil
}

func (p *planner) warn(format string, args ...any) {
	p.plan.Warnings = append(p.plan.Warnings, fmt.Sprintf(format, args...))
}

// warnOfOpenCopies warns if the copies lose a protection that the link cannot see as ACLs, such as
// the IAM policies of Amazon MSK. The link's own login is the only sign of such a protection.
func (p *planner) warnOfOpenCopies(here diff.Local) {
	const lead = "the link logs in at the source, but copies no ACLs, and "
	switch {
	case !p.client.currentLogin().authenticates() || p.plan.ACLs > 0:
	case !here.Authorizer:
		p.warn(lead + "this cluster has no authorizer, so every client here can read the copies; " +
			"set authorizer.class.name here, and grant access with `millrace acl add`")
	case here.AllowsEveryone:
		p.warn(lead + "this cluster has allow.everyone.if.no.acl.found=true, so every client here can read a copy without an ACL; " +
			"protect the copies with `millrace acl add`")
	}
}

// read checks the definition before it connects, and again when it knows the id of the source.
func (p *planner) read(ctx context.Context, here diff.Local) error {
	if err := p.link.Check(p.im, here.Rules); err != nil {
		return err
	}
	identity, err := p.client.Probe(ctx)
	if err != nil {
		return err
	}
	p.link.SourceCluster = identity.Cluster
	p.plan.SourceCluster = identity.Cluster
	p.plan.Login = identity.Login
	p.plan.Warnings = append(p.plan.Warnings, p.client.currentLogin().Warnings...)
	if err := p.link.Check(p.im, here.Rules); err != nil {
		return err
	}
	if p.state, err = p.client.Read(ctx, p.im, &p.link); err != nil {
		return err
	}
	p.view, err = p.client.describe(ctx, &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true})
	return err
}

// checkPermissions fails if the user may not copy a topic that the link would create.
func (p *planner) checkPermissions() error {
	const needed = 1<<meta.OpRead | 1<<meta.OpDescribeConfigs
	permitted := map[string]bool{}
	for _, t := range p.view.Topics {
		if t.Topic != nil {
			permitted[*t.Topic] = t.AuthorizedOperations < 0 || t.AuthorizedOperations&needed == needed // negative: not reported
		}
	}
	var refused []string
	for name, t := range p.state.Topics {
		ok, listed := permitted[name]
		isHidden := !listed && t.Unreadable != ""
		if p.im.TopicByName(name) == nil && (isHidden || (listed && !ok)) {
			refused = append(refused, name)
		}
	}
	if len(refused) > 0 {
		return denied("Read and DescribeConfigs on " + diff.Some(refused) + ", or leave such topics out with --exclude")
	}
	return nil
}

// addTopics adds the topics that would follow the source, and returns their names.
func (p *planner) addTopics(ctx context.Context) map[string]bool {
	copied := map[string]bool{}
	for name, t := range p.state.Topics {
		if ours := p.im.TopicByName(name); t.Exists() && (ours == nil || ours.Copy.Follows()) {
			copied[name] = true
		}
	}
	for _, skipped := range p.plan.Skipped {
		delete(copied, skipped.Topic)
	}
	names := slices.Sorted(maps.Keys(copied))
	starts := p.client.listOffsets(ctx, p.state, names, earliest)
	ends := p.client.Ends(ctx, p.state, names)
	var incomplete []string
	p.plan.Topics = make([]linkapi.PlannedTopic, len(names))
	for i, name := range names {
		p.plan.Topics[i] = linkapi.PlannedTopic{Name: name, Partitions: len(ends[name])}
		for n, end := range ends[name] {
			if start := starts[name][n]; start.Err == nil && end.Err == nil {
				p.plan.Topics[i].Offsets += max(0, end.Offset-start.Offset)
			} else {
				incomplete = append(incomplete, name)
			}
		}
	}
	if len(incomplete) > 0 {
		p.warn("%s: some partitions are not available at the source, so their offsets are not counted", diff.Some(incomplete))
	}
	return copied
}

// countGroups fails only for a missing permission, because the link repeats a read that was slow or
// has met a leader election.
func (p *planner) countGroups(ctx context.Context, copied map[string]bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	groups, err := p.client.Groups(ctx, false, func(topic string) bool { return copied[topic] })
	if errors.Is(err, errDenied) {
		return err
	}
	if err != nil {
		p.warn("the groups are not counted, because %v", err)
	}
	p.plan.Groups = len(groups)
	return nil
}

// warnOfAlteration names the changes that the existing copies do not get.
func (p *planner) warnOfAlteration(was *meta.ClusterLink) {
	if was.ReplicationFactor != p.link.ReplicationFactor {
		p.warn("the replication factor applies only to new copies; `millrace cluster move` changes the existing ones")
	}
	for _, name := range slices.Sorted(maps.Keys(was.Configs)) {
		if _, kept := p.link.Configs[name]; !kept && !slices.Contains(meta.CopiedSettings, name) {
			p.warn("the existing copies keep their %s; change it on those topics", name)
		}
	}
	if was.ACLs != meta.NoACLs && p.link.ACLs == meta.NoACLs && len(p.im.LinkedACLs(was.Name)) > 0 {
		p.warn("the ACLs that were copied stay, and no longer follow the source")
	}
}

// warnOfUnusedPatterns finds misspelled patterns. A missing name is among the skipped topics.
func (p *planner) warnOfUnusedPatterns() {
	names := slices.Collect(maps.Keys(p.state.Topics))
	unused := slices.DeleteFunc(slices.Clone(p.link.Topics), func(pattern string) bool {
		return p.state.Topics[pattern] != nil || slices.ContainsFunc(names, func(name string) bool {
			ok, _ := path.Match(pattern, name) // Check has accepted the pattern
			return ok
		})
	})
	if len(unused) > 0 {
		p.warn("--topic %s selects no topic of the source at present", diff.Some(unused))
	}
}

func (p *planner) addLeftBehind(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	acls := leftbehind.ACLs
	if p.link.ACLs != meta.NoACLs {
		acls.Noun = "cluster-level ACL"
		acls.List = p.clusterACLs
	}
	others := leftbehind.Kind{Noun: "topic", API: kmsg.Metadata, List: p.otherTopics,
		Remedy: "they are not selected, and a name that begins with __ or _confluent needs its own --topic"}
	hidden := leftbehind.Kind{Noun: "hidden topic", API: kmsg.Metadata, List: p.hiddenTopics,
		Remedy: "grant the link's user Read and DescribeConfigs on them"}
	for _, left := range leftbehind.Find(ctx, p.view.kafka, others, hidden, acls, leftbehind.Users, leftbehind.Quotas,
		leftbehind.ShareGroups, leftbehind.GroupSettings, leftbehind.Subscriptions, leftbehind.BrokerSettings) {
		p.plan.LeftBehind = append(p.plan.LeftBehind, left.String())
	}
}

func (p *planner) clusterACLs(context.Context, *kgo.Client) (names []string, _ error) {
	for _, a := range p.state.ACLs {
		if !diff.CopiesACLsOf(a.Resource) {
			names = append(names, a.String())
		}
	}
	return names, nil
}

func (p *planner) otherTopics(context.Context, *kgo.Client) (names []string, _ error) {
	for _, t := range p.view.Topics {
		if t.Topic != nil && !meta.Internal(*t.Topic) && p.state.Topics[*t.Topic] == nil {
			names = append(names, *t.Topic)
		}
	}
	return names, nil
}

// hiddenTopics returns the selected topics that the user may not describe. Metadata leaves them out
// silently, but the lists of the log directories are not filtered.
func (p *planner) hiddenTopics(ctx context.Context, kafka *kgo.Client) (names []string, err error) {
	hasPattern := len(p.link.Topics) == 0 || slices.ContainsFunc(p.link.Topics, func(name string) bool { return meta.CheckName(name) != "" })
	if p.state.NoAuthorizer || !hasPattern {
		return nil, nil
	}
	brokers, err := kadm.NewClient(kafka).DescribeAllLogDirs(ctx, nil)
	if err != nil {
		return nil, err
	}
	selects := p.link.Selector()
	unlisted := map[string]bool{}
	for _, dirs := range brokers {
		if len(dirs) == 0 { // Kafka before 3.2 has no error code for a denial
			return nil, denied("Describe on the cluster")
		}
		dirs.EachPartition(func(stored kadm.DescribedLogDirPartition) {
			if p.state.Topics[stored.Topic] == nil && selects(stored.Topic) {
				unlisted[stored.Topic] = true
			}
		})
	}
	m, err := ask[*kmsg.MetadataResponse](ctx, p.view.broker, metadataOf(slices.Collect(maps.Keys(unlisted))...))
	if err != nil {
		return nil, err
	}
	for _, t := range m.Topics {
		if t.Topic != nil && t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			names = append(names, *t.Topic)
		}
	}
	return names, nil
}
