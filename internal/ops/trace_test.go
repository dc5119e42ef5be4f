package ops

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/cluster/walltime"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/testing/trace"
)

// TestTraces describes clusters and prints their verdicts. The commands are:
//
//	cluster brokers=1,2,3 [voters=1,2,3]   begins a healthy cluster; each broker votes by default
//	broker ID STATE                        fenced, unreachable, unlisted, outdated, ahead, jumped, keytab or listeners
//	controller ID [votes] [down]           a separate controller
//	voter-behind ID, no-controller, configured BROKER VOTERS
//	disk BROKER PATH [free=MiB] [failed] [cordoned] [damaged=TOPIC]
//	partition TOPIC leader=ID replicas=IDS isr=IDS [elr=IDS] [adding=IDS] [min=N]
//	group NAME members=N age=DURATION out=RATE
//	bucket BROKER [failure=TEXT]
//	scrub BROKER [first=AGE] [checked=AGE]
//	overloaded BROKER PATH SECONDS
//	stuck BROKER TOPIC CAUSE [error=TEXT]  its compaction has been due for 90 minutes
//	rebalancing BROKER GROUP KIND [reason=TEXT]   the user may not describe the group "hidden"
//	link BROKER [PROBLEM]...
//	limit BROKER NAME used=N [of=N] [SUCCESSOR=N]...   the limit is 1000 by default
//	unconfirmed BROKER TOPIC               its replica waits for a second witness
//	short BROKER TOPIC                     its replica has lost records
//	election BROKER TOPIC REASON awaited=IDS [limited]
//	gap PART [denied]
//	show CHECK                             also prints that check if it has no finding
//
// Each block ends with the verdict on the cluster so far.
func TestTraces(t *testing.T) {
	trace.Run(t, func(t *testing.T) trace.Block {
		c := &tracedCluster{t: t}
		return func(lines []string) string {
			c.shown = nil
			for _, line := range lines {
				c.apply(strings.Fields(line))
			}
			return c.verdict()
		}
	})
}

type tracedCluster struct {
	t     *testing.T
	s     *Snapshot
	dirs  map[int32][]kmsg.DescribeLogDirsResponseDir
	shown []string
}

func (c *tracedCluster) numbers(list string) (ids []int32) {
	for word := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		n, err := strconv.Atoi(word)
		if err != nil {
			c.t.Fatal(err)
		}
		ids = append(ids, int32(n))
	}
	return ids
}

func (c *tracedCluster) apply(words []string) {
	s, options := c.s, map[string]string{}
	for _, word := range words[1:] {
		name, value, _ := strings.Cut(word, "=")
		options[name] = value
	}
	has := func(name string) bool { return slices.Contains(words, name) }
	list := func(name string) []int32 { return c.numbers(options[name]) }
	number := func(name string, otherwise int32) int32 { return append(list(name), otherwise)[0] }
	id := func() int32 { return c.numbers(words[1])[0] }
	switch words[0] {
	case "cluster":
		c.s = &Snapshot{MinISR: map[string]int{}, ConfiguredVoters: map[int32][]int32{}}
		c.dirs = map[int32][]kmsg.DescribeLogDirsResponseDir{}
		for _, id := range list("brokers") {
			c.s.Nodes = append(c.s.Nodes, Node{ID: id, Host: "host", Port: 9090 + id, Up: true, LogDirs: logDirsOf(nil)})
		}
		withVoters(c.s, c.numbers(cmp.Or(options["voters"], options["brokers"]))...)
	case "broker":
		c.breakBroker(id(), words[2])
	case "controller":
		s.Controllers = append(s.Controllers, client.ControllerState{ID: id(), Votes: has("votes"), Up: !has("down")})
	case "voter-behind":
		s.Quorum.Voters[slices.Index(s.Quorum.VoterIDs(), id())].CaughtUp = new(int64(60_000))
	case "no-controller":
		s.Quorum, s.QuorumErr = nil, context.DeadlineExceeded
	case "configured":
		s.ConfiguredVoters[id()] = c.numbers(words[2])
	case "disk":
		d := kmsg.DescribeLogDirsResponseDir{Dir: words[2], TotalBytes: 1000 << 20, UsableBytes: int64(number("free", 500)) << 20, IsCordoned: has("cordoned")}
		if has("failed") {
			d.ErrorCode = kerr.KafkaStorageError.Code
		}
		if topic := options["damaged"]; topic != "" {
			d.Topics = []kmsg.DescribeLogDirsResponseDirTopic{{Topic: topic, Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{{OffsetLag: -1}}}}
		}
		c.dirs[id()] = append(c.dirs[id()], d)
		s.addLogDirs([]client.BrokerDirs{{Broker: id(), Dirs: c.dirs[id()]}})
	case "partition":
		p := client.PartitionState{PartitionName: client.PartitionName{Topic: words[1]}, Leader: number("leader", -1), Replicas: list("replicas"), ISR: list("isr")}
		p.ELR = list("elr")
		if adding := list("adding"); adding != nil {
			p.Move = &client.Move{PartitionName: p.PartitionName, Adding: adding}
		}
		s.Partitions = append(s.Partitions, p)
		s.MinISR[p.Topic] = int(number("min", 1))
	case "group":
		age, err := time.ParseDuration(options["age"])
		if err != nil {
			c.t.Fatal(err)
		}
		flow := observe.Flow{In: float64(number("in", 4000)), Out: float64(number("out", 0)), Over: time.Minute}
		topics := []observe.GroupTopic{{Partitions: []observe.Committed{{Lag: 1e6, Age: age}}, Recent: flow}}
		s.Groups = append(s.Groups, observe.Group{Name: words[1], Members: int(number("members", 0)), Topics: topics})
	case "bucket":
		s.Buckets = append(s.Buckets, observe.Bucket{Node: id(), URL: "s3://b", SegmentLimit: 100, Failure: options["failure"]})
	case "scrub":
		ago := func(name string) (at time.Time) {
			if age, err := time.ParseDuration(options[name]); err == nil {
				at = s.At.Add(-age)
			}
			return at
		}
		s.At = time.Unix(1_800_000_000, 0)
		s.Reported = append(s.Reported, observe.Node{ID: id(), Scrub: &observe.Scrub{FirstAt: ago("first"), CheckedAt: ago("checked")}})
	case "overloaded":
		seconds, _ := strconv.Atoi(words[3])
		disk := observe.DiskCounts{Directory: words[2], Overloaded: time.Duration(seconds) * time.Second}
		s.Reported = append(s.Reported, observe.Node{ID: id(), Load: &observe.Load{Disks: []observe.DiskCounts{disk}}})
	case "stuck":
		l := observe.StuckLog{Topic: words[2], Cause: observe.CompactionCause(words[3]), Waited: 90 * time.Minute, Error: options["error"]}
		state := &observe.Compaction{StuckCount: map[observe.CompactionCause]int{l.Cause: 1}, Stuck: []observe.StuckLog{l}}
		s.Reported = append(s.Reported, observe.Node{ID: id(), Compaction: state})
	case "rebalancing":
		g := observe.RebalancingGroup{Times: 4, Within: 3 * time.Minute}
		if !has("hidden") {
			g.Last = &events.Event{Kind: events.Kind(words[3]), Object: events.Object{Group: words[2]}, Cause: words[3], Reason: options["reason"],
				Client: events.Client{ClientID: "app", Host: "10.0.3.17"}}
		}
		s.Reported = append(s.Reported, observe.Node{ID: id(), Rebalancing: []observe.RebalancingGroup{g}})
	case "limit":
		u := capacity.Use{Name: words[2], Used: int64(number("used", 0)), Capacity: int64(number("of", 1000)), Failover: map[int32]int64{}}
		for _, successor := range s.IDs() {
			u.Failover[successor] = int64(number(fmt.Sprint(successor), 0))
		}
		s.Reported = append(s.Reported, observe.Node{ID: id(), Limits: []capacity.Use{u}})
	case "unconfirmed":
		s.Reported = append(s.Reported, observe.Node{ID: id(), Unconfirmed: []observe.Replica{{Topic: words[2]}}})
	case "short":
		s.Reported = append(s.Reported, observe.Node{ID: id(), ShortLogs: []observe.Replica{{Topic: words[2]}}})
	case "election":
		wait := observe.Election{Topic: words[2], Reason: words[3], Awaited: list("awaited"), IsLimited: has("limited")}
		s.Reported = append(s.Reported, observe.Node{ID: id(), Elections: []observe.Election{wait}})
	case "link":
		s.Reported = append(s.Reported, observe.Node{ID: id(), Links: []observe.Link{{Name: "old", Problems: words[2:]}}})
	case "gap":
		gap := client.Gap("the "+words[1], context.DeadlineExceeded)
		if has("denied") {
			gap = client.Denial("this user may not read the " + words[1])
		}
		reflect.ValueOf(&s.Gaps).Elem().FieldByName(words[1]).Set(reflect.ValueOf(gap))
	case "show":
		c.shown = append(c.shown, strings.Join(words[1:], " "))
	default:
		c.t.Fatalf("unknown command %q", words[0])
	}
}

func (c *tracedCluster) breakBroker(id int32, state string) {
	switch s := c.s; state {
	case "fenced":
		*s.Node(id) = Node{ID: id, Fenced: true}
	case "unreachable":
		*s.Node(id) = Node{ID: id, Host: "host", Port: 9090 + id, Unreachable: context.DeadlineExceeded}
	case "unlisted":
		s.Unlisted = append(s.Unlisted, id)
	case "outdated":
		s.Outdated = append(s.Outdated, id)
	case "demoted":
		slow := observe.Demotion{Node: id, Automatic: true, Cause: "disk", Evidence: "its own flush was late", Period: time.Minute, Backlog: 600}
		leader := observe.Node{MetadataOffset: 9, Demotions: []observe.Demotion{slow}}
		s.Reported = []observe.Node{leader, leader, {ID: id, MetadataOffset: 8}}
	case "in-maintenance":
		s.Reported = []observe.Node{{MetadataOffset: 9, Demotions: []observe.Demotion{{Node: id, ByOperator: true}}}}
	case "ahead":
		s.Reported = append(s.Reported, observe.Node{ID: id, Clocks: []observe.Clock{{Node: id, AheadMs: 400 * walltime.MaxDowntime}}})
	case "jumped":
		s.Reported = append(s.Reported, observe.Node{ID: id, Clocks: []observe.Clock{{Node: id, Jumped: true, AheadMs: -2 * walltime.Hold}}})
	case "keytab":
		s.Reported = append(s.Reported, observe.Node{ID: id, FailedKeytabs: []string{"SASL_SSL"}})
	case "listeners":
		s.Reported = append(s.Reported, observe.Node{ID: id, ListenerFailure: "address already in use"})
	default:
		c.t.Fatalf("unknown state %q", state)
	}
}

func (c *tracedCluster) verdict() string {
	var out strings.Builder
	v := c.s.Judge()
	for _, r := range v.Results {
		for _, f := range r.Findings {
			fmt.Fprintf(&out, "%s: %s: %s\n", f.Severity, f.Check, f.Text)
			for _, line := range [][2]string{{"detail", f.Detail}, {"headline", f.Headline}, {"remedy", f.Remedy}} {
				if line[1] != "" {
					fmt.Fprintf(&out, "  %s: %s\n", line[0], line[1])
				}
			}
			if f.Remedy == "" {
				c.t.Errorf("%q has no remedy", f.Text)
			}
		}
		if slices.Contains(c.shown, r.Check) {
			fmt.Fprintf(&out, "%s: %s\n", r.Check, cmp.Or(r.Skipped, r.Caveat, r.Passed))
		}
	}
	if (v.Err() == nil) != v.Healthy() {
		c.t.Errorf("healthy is %t with the error %v", v.Healthy(), v.Err())
	}
	if v.Healthy() {
		return out.String() + "=> healthy\n"
	}
	e := problem.Explain(v.Err())
	kind := map[problem.Kind]string{problem.Unhealthy: "unhealthy", problem.Denied: "denied", problem.Failed: "no verdict"}[e.Kind]
	return out.String() + "=> " + kind + ": " + e.Message + "\n"
}
