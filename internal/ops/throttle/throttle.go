// Package throttle reads, sets and removes the limit that the commands put on moves.
package throttle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/problem"
)

// The settings of Kafka's replication throttle (KIP-73).
const (
	leaderRate       = "leader.replication.throttled.rate"
	followerRate     = "follower.replication.throttled.rate"
	diskRate         = "replica.alter.log.dirs.io.max.bytes.per.second"
	leaderReplicas   = "leader.replication.throttled.replicas"
	followerReplicas = "follower.replication.throttled.replicas"
)

// throttleMark is an element of each list of throttled replicas that these commands set. It names no
// real broker. A later command recognises by it the throttle of a command that was killed.
const throttleMark = "0:2147483647"

// Throttle is the limit that the commands set for moves. It has two parts: a list of throttled
// replicas on each topic, and three rates. The rates are defaults of all brokers, so they can be
// changed while a broker is down.
//
// A command must tell its own throttle from that of an operator, also after it was killed. Either
// of two marks shows that the rates are its own:
//   - The list of a topic contains throttleMark. So a command sets the lists before the rates, and
//     removes them after the rates.
//   - The rate between disks is one byte a second below the other two. This mark remains when the
//     topics are deleted.
type Throttle struct {
	Rate int64 // bytes a second for each broker; 0 if it is not set or the brokers hide it
	// Slowest is the lowest rate of any throttle between or within brokers, also of a foreign one.
	// It is 0 without one, and 1 if the brokers hide a rate.
	Slowest int64
	Unread  error // the gap if some settings could not be read

	cl        *client.Cluster
	marked    map[string]bool            // topics with the mark
	ownRates  bool                       // the rates have their mark
	diskRates map[client.Resource]int64  // rates between disks of single brokers; 0 if the broker hides it
	foreign   map[client.Resource]string // resources with a throttle of somebody else, and one of its settings
}

// Replicas lists the replicas of one topic as partition:broker.
type Replicas struct{ Sources, Targets []string }

// Request is the throttle that a user asks for.
type Request struct {
	Given bool  // without it, the throttle of a killed command stays
	Rate  int64 // bytes a second; 0 means no limit
}

// Type, String and Set make a Request the value of a flag.
func (*Request) Type() string { return "rate" }

func (r *Request) String() string {
	if !r.Given {
		return ""
	}
	return strconv.FormatInt(r.Rate, 10)
}

func (r *Request) Set(text string) (err error) {
	r.Given, r.Rate = true, 0
	if text = strings.ToLower(text); text == "off" {
		return nil
	}
	// A smaller number is a forgotten unit, with which no move would end.
	if r.Rate, err = notation.ParseSize(strings.TrimSuffix(text, "/s")); err != nil || r.Rate < 1000 {
		return errors.New("expected off, or a rate of at least 1kB/s, such as 50MB/s or 1GiB/s")
	}
	return nil
}

// Read returns the throttle of the cluster. brokers are those that run.
func Read(ctx context.Context, cl *client.Cluster, brokers []int32, partitions []client.PartitionState) (*Throttle, error) {
	t := &Throttle{cl: cl, marked: map[string]bool{}, foreign: map[client.Resource]string{}, diskRates: map[client.Resource]int64{}}
	all := client.Resource{Kind: kmsg.ConfigResourceTypeBroker}
	resources := slices.Concat([]client.Resource{all}, client.Resources(brokers, client.BrokerResource),
		client.Resources(client.TopicsOf(partitions), client.TopicResource))
	names := []string{leaderRate, followerRate, diskRate, leaderReplicas, followerReplicas}
	rates := map[string]int64{} // the defaults of all brokers
	responses, err := client.DescribeSettings(ctx, cl.Raw, resources, names...)
	if err != nil {
		return nil, err
	}
	for _, described := range responses {
		r := client.Resource{Kind: described.ResourceType, Name: described.ResourceName}
		if err := kerr.ErrorForCode(described.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			t.Unread = client.Gap("the settings of "+text.Printable(r.String()), err)
		}
		for _, c := range described.Configs {
			switch {
			case c.Source.String() != r.OwnSource() || !slices.Contains(names, c.Name) || (c.Value != nil && *c.Value == ""):
			case c.Value != nil && strings.Contains(*c.Value, throttleMark):
				t.marked[r.Name] = true
			default:
				t.foreign[r] = c.Name
				if r.Kind != kmsg.ConfigResourceTypeBroker {
					continue
				}
				var rate int64
				if c.Value != nil {
					rate, _ = strconv.ParseInt(*c.Value, 10, 64) // the broker has checked it
				}
				if t.Slowest == 0 || rate < t.Slowest {
					t.Slowest = max(rate, 1)
				}
				if r == all {
					rates[c.Name] = rate
				} else if c.Name == diskRate {
					t.diskRates[r] = rate
				}
			}
		}
	}
	t.ownRates = rates[diskRate] > 0 && rates[leaderRate] == rates[diskRate]+1 && rates[followerRate] == rates[leaderRate]
	if t.IsSet() {
		t.Rate = rates[followerRate]
		delete(t.foreign, all)
	}
	return t, nil
}

// IsSet reports whether a command has set a throttle that is not removed yet.
func (t *Throttle) IsSet() bool { return len(t.marked) > 0 || t.ownRates }

// HasForeignRates reports whether the defaults of all brokers have a rate without a mark.
func (t *Throttle) HasForeignRates() bool {
	return t.foreign[client.Resource{Kind: kmsg.ConfigResourceTypeBroker}] != ""
}

// CheckFree returns an error if a throttle for these topics would replace the throttle of somebody
// else, or would be overridden by it.
func (t *Throttle) CheckFree(topics map[string]bool) error {
	for _, r := range slices.SortedFunc(maps.Keys(t.foreign), func(a, b client.Resource) int { return strings.Compare(a.String(), b.String()) }) {
		if r.Kind == kmsg.ConfigResourceTypeBroker || topics[r.Name] {
			return problem.New(problem.Failed,
				"foreign_throttle", fmt.Sprintf("%s already has %s, which this command has not set and does not replace", r, t.foreign[r]),
				fmt.Sprintf("run the command without --throttle, or remove the setting: millrace config set %s --delete %s", r, t.foreign[r]))
		}
	}
	return nil
}

// Set limits the listed replicas instead of the previous ones. topics must not be empty. A rate of 0
// keeps the present one.
func (t *Throttle) Set(ctx context.Context, rate int64, topics map[string]Replicas) error {
	list := func(replicas []string) *string {
		return new(strings.Join(append([]string{throttleMark}, replicas...), ","))
	}
	changes := map[client.Resource]map[string]*string{}
	for topic, replicas := range topics {
		t.marked[topic] = true
		changes[client.TopicResource(topic)] = map[string]*string{
			leaderReplicas: list(replicas.Sources), followerReplicas: list(replicas.Targets),
		}
	}
	if err := alterSettings(ctx, t.cl, changes); err != nil {
		return err
	}
	if rate != 0 {
		if err := t.setRates(ctx, rate); err != nil {
			return err
		}
	}
	return t.unmark(ctx, func(topic string) bool { _, stays := topics[topic]; return !stays })
}

// Remove removes the throttle of the commands, if there is one.
func (t *Throttle) Remove(ctx context.Context) error {
	if !t.IsSet() {
		return nil
	}
	if err := t.setRates(ctx, 0); err != nil {
		return err
	}
	return t.unmark(ctx, func(string) bool { return true })
}

// setRates sets the three rates in one change, or removes them for 0.
func (t *Throttle) setRates(ctx context.Context, rate int64) error {
	var between, within *string
	if rate != 0 {
		between, within = new(strconv.FormatInt(rate, 10)), new(strconv.FormatInt(rate-1, 10))
	}
	err := alterSettings(ctx, t.cl,
		map[client.Resource]map[string]*string{{Kind: kmsg.ConfigResourceTypeBroker}: {leaderRate: between, followerRate: between, diskRate: within}})
	t.ownRates = rate != 0 || err != nil // a change without a response may have taken effect
	return err
}

func (t *Throttle) unmark(ctx context.Context, chosen func(topic string) bool) error {
	changes := map[client.Resource]map[string]*string{}
	for topic := range t.marked {
		if chosen(topic) {
			changes[client.TopicResource(topic)] = map[string]*string{leaderReplicas: nil, followerReplicas: nil}
		}
	}
	if err := alterSettings(ctx, t.cl, changes); err != nil {
		return err
	}
	for r := range changes {
		delete(t.marked, r.Name)
	}
	return nil
}

// alterSettings sets values, and deletes the settings whose value is nil.
func alterSettings(ctx context.Context, cl *client.Cluster, values map[client.Resource]map[string]*string) error {
	var changes []kmsg.IncrementalAlterConfigsRequestResource
	for r := range values {
		changes = append(changes, client.SettingsChange(r, values[r]))
	}
	err := client.AlterSettings(ctx, cl.Raw, changes...)
	if err != nil && len(changes) == 1 {
		return fmt.Errorf("%s: %w", client.Resource{Kind: changes[0].ResourceType, Name: changes[0].ResourceName}, err)
	}
	return err
}
