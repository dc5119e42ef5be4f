package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
)

// listedRows is the number of rows in a list. The server filters and sorts, so the page stays
// small.
const listedRows = 200

type topicRow struct {
	Name            string       `json:"name"`
	Internal        bool         `json:"internal"`
	Partitions      int          `json:"partitions"`
	Replicas        int          `json:"replicas"`
	Offline         int          `json:"offline"`
	UnderReplicated int          `json:"under_replicated"`
	Size            int64        `json:"size"` // bytes of all replicas
	Rate            observe.Rate `json:"rate"`
	Groups          int          `json:"groups"`
	Lag             int64        `json:"lag"` // lag of the group that is furthest behind
}

func contains(name, part string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(part))
}

func (c *call) topics() (any, error) {
	report, rates := c.traffic()
	topics, err := c.metadataFrom(c.ctx, c.ownBroker())
	if err != nil {
		return nil, err
	}
	sums := map[string]topicRow{}
	for _, t := range report.Topics {
		row := sums[t.Name]
		row.Size += t.Size
		sums[t.Name] = row
	}
	for _, g := range report.Groups {
		for _, t := range g.Topics {
			row := sums[t.Topic]
			row.Groups, row.Lag = row.Groups+1, max(row.Lag, t.Progress().Lag)
			sums[t.Topic] = row
		}
	}
	var rows []topicRow
	filter, withInternal := c.param("filter"), c.param("internal") != ""
	for _, t := range topics {
		if !contains(t.name, filter) || (t.internal && !withInternal) {
			continue
		}
		row := sums[t.name]
		row.Name = t.name
		row.Internal = t.internal
		row.Partitions = len(t.partitions)
		row.Rate = rates.Topics[t.name]
		found := (&ops.Snapshot{Partitions: t.partitions}).AssessPartitions()
		row.Replicas = t.partitions[0].ReplicationFactor()
		row.Offline = len(found.Offline)
		row.UnderReplicated = len(found.UnderReplicated)
		rows = append(rows, row)
	}
	if key := map[string]func(topicRow) float64{
		"partitions": func(t topicRow) float64 { return float64(t.Partitions) },
		"size":       func(t topicRow) float64 { return float64(t.Size) },
		"in":         func(t topicRow) float64 { return t.Rate.BytesIn },
		"out":        func(t topicRow) float64 { return t.Rate.BytesOut },
		"lag":        func(t topicRow) float64 { return float64(t.Lag) },
	}[c.param("sort")]; key != nil {
		slices.SortStableFunc(rows, func(a, b topicRow) int { return cmp.Compare(key(b), key(a)) })
	}
	l := listOf(rows)
	l.Problem = gapsOf(report)
	return l, nil
}

// list has the first rows of a list.
type list[T any] struct {
	Rows    []T      `json:"rows"`
	More    int      `json:"more"`
	Problem *problem `json:"problem"` // the reason why rows or numbers are missing
}

func listOf[T any](rows []T) (l list[T]) {
	l.Rows, l.More = firstOf(rows, listedRows)
	return l
}

type partitionRow struct {
	partitionCard
	Start   int64     `json:"start"`
	End     int64     `json:"end"`
	Tier    *tierCard `json:"tier,omitempty"`
	Problem *problem  `json:"problem"`
}

// findTopic returns the metadata of a topic. An empty name would return all topics.
func (c *call) findTopic(name string) (kadm.TopicDetail, error) {
	if name == "" {
		return kadm.TopicDetail{}, invalid("the name of the topic is missing")
	}
	return c.cluster.FindTopic(c.ctx, name)
}

// topic returns the partitions of a topic, those with a problem first.
func (c *call) topic() (any, error) {
	t, err := c.findTopic(c.param("topic"))
	if err != nil {
		return nil, err
	}
	bounds, err := c.cluster.Bounds(c.ctx, t.Topic)
	if err != nil {
		return nil, err
	}
	tiers, err := c.tiersOf(t.Topic, bounds)
	if err != nil {
		return nil, err
	}
	var troubled, others []partitionRow
	stateOf := c.withMoves(c.ctx, c.ownBroker())
	for _, p := range t.Partitions.Sorted() {
		b := bounds[t.Topic][p.Partition]
		card := cardOf(stateOf(t.Topic, p.Partition, p.Leader, p.Replicas, p.ISR))
		row := partitionRow{card, b.Start, b.End, tiers[p.Partition], problemOf(b.Err, c.console.hint)}
		if b.Err != nil || len(p.ISR) < len(p.Replicas) {
			troubled = append(troubled, row)
		} else {
			others = append(others, row)
		}
	}
	return listOf(append(troubled, others...)), nil
}

func (c *call) createTopic() (any, error) {
	var wanted struct {
		Name       string
		Partitions int32
	}
	if err := c.body(&wanted); err != nil {
		return nil, err
	}
	created, err := c.cluster.CreateTopic(c.ctx, cmp.Or(wanted.Partitions, -1), -1, nil, wanted.Name)
	return struct{}{}, withMessage(err, created.ErrMessage)
}

// withMessage replaces the general text of an error code by the explanation of the broker.
func withMessage(err error, message string) error {
	if err == nil || message == "" {
		return err
	}
	return client.Classify(err).WithMessage("%s", message)
}

func (c *call) settings() (any, error) {
	return c.cluster.Settings(c.ctx, client.Resource{Kind: kmsg.ConfigResourceTypeTopic, Name: c.param("topic")})
}

// changeSetting sets one setting of a topic. A null value restores the default.
func (c *call) changeSetting() (any, error) {
	var change struct {
		Topic, Name string
		Value       *string
	}
	if err := c.body(&change); err != nil {
		return nil, err
	}
	alter := kadm.AlterConfig{Op: kadm.DeleteConfig, Name: change.Name}
	if change.Value != nil {
		value, err := notation.SettingValue(change.Name, strings.TrimSpace(*change.Value))
		if err != nil {
			return nil, invalid("%v", err)
		}
		alter.Op, alter.Value = kadm.SetConfig, &value
	}
	results, err := c.cluster.AlterTopicConfigs(c.ctx, []kadm.AlterConfig{alter}, change.Topic)
	if err != nil {
		return nil, err
	}
	if len(results) != 1 {
		return nil, fmt.Errorf("topic %q: %w", change.Topic, errNotInResponse)
	}
	return struct{}{}, withMessage(results[0].Err, results[0].ErrMessage)
}

var errNotInResponse = errors.New("the response of the broker does not contain it")
