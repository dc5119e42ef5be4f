package group

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The commands of consumer groups in a trace. PARTITIONS is a list such as t-0,t-1.
//
//	options interval= assigninterval= members= noupgrade nodowngrade workers
//	topic NAME PARTITIONS | drop-topic NAME | acl      the nth topic has id=n
//	beat GROUP MEMBER EPOCH topics=a,b regex= owned=PARTITIONS instance= rack= assignor= timeout= hidden=TOPIC v0 bare
//	                                       epoch 0 has a time-out and owns nothing, unless it is bare
//	join ... owned=PARTITIONS              a subscription of version 1
//	sync ... MEMBER:@PARTITIONS            the assignment of a consumer; it has user data if it ends with !
//	consumers GROUP                        ConsumerGroupDescribe
//	work                                   runs the jobs of the workers
//	compact | cut N                        changes the log for the next reload; cut removes its last records
func (tr *tracer) consumerLine(w words) {
	switch c := tr.cluster; w.arg(0) {
	case "topic":
		c.grow(w.arg(1), int(tr.parse(w.arg(2))))
	case "drop-topic":
		c.apply(meta.RemoveTopicRecord{ID: c.image.TopicByName(w.arg(1)).ID})
	case "acl":
		c.apply(meta.ACLRecord{ACL: meta.ACL{Resource: meta.ACLTopic, Pattern: meta.LiteralPattern, Name: fmt.Sprint("t", tr.requests), Principal: "User:a",
			Host: "*", Operation: meta.OpDescribe, Permission: meta.Allow}})
	case "beat":
		tr.beat(w)
	case "consumers":
		tr.describeConsumers(w.arg(1))
	case "work":
		c.runJobs(tr.now)
	case "compact":
		tr.log = compacted(tr.log)
	case "cut":
		tr.log = tr.log[:len(tr.log)-int(tr.parse(w.arg(1)))]
	default:
		tr.t.Fatalf("no command %q", w.arg(0))
	}
}

func (tr *tracer) consumerOptions(w *words) {
	tr.cluster = newTestCluster(tr.t)
	settings := Settings{HeartbeatIntervalMs: tr.number(w, "interval", 0), AssignmentIntervalMs: tr.number(w, "assigninterval", 0), MaxSize: int(tr.number(w, "members", 0))}
	o := &tr.options
	o.Image, o.Settings = tr.cluster.current, func(Kind, string) Settings { return settings }
	o.NoUpgrade, o.NoDowngrade = w.has("noupgrade"), w.has("nodowngrade")
	if w.has("workers") {
		o.Background = tr.cluster.background
	}
}

// briefly leaves out the values of the records of consumer groups, whose effect show prints.
func briefly(r Record) string {
	text := r.String()
	head, _, _ := strings.Cut(text, ": ")
	if strings.HasPrefix(text, "consumer group") && r.Value != nil {
		return head
	}
	return text
}

func (tr *tracer) partitions(list string) (all []namedPartitions) {
	for one := range strings.FieldsFuncSeq(list, func(c rune) bool { return c == ',' }) {
		topic, p := topicPartition(tr, one)
		all = append(all, namedPartitions{topic, []int32{p}})
	}
	return all
}

// assignment returns the bytes of an assignment in a sync.
func (tr *tracer) assignment(text string) []byte {
	list, isConsumer := strings.CutPrefix(text, "@")
	if !isConsumer {
		return []byte(text)
	}
	list, userData := strings.CutSuffix(list, "!")
	b := appendAssignment(nil, nil, tr.cluster.image, slotsOfNames(tr.cluster.image, tr.partitions(list), 0))
	if userData {
		b = append(binary.BigEndian.AppendUint32(b[:len(b)-4], 1), '!')
	}
	return b
}

func assignmentText(b []byte) string {
	if list, _, ok := readAssignment(b); ok && len(b) > 0 {
		return fmt.Sprint(list)
	}
	return fmt.Sprintf("%q", b)
}

// withOwned makes a subscription of version 0 one of version 1 if the line has owned partitions.
func (tr *tracer) withOwned(subscription []byte, w *words) []byte {
	list, ok := w.fields["owned"]
	if !ok {
		return subscription
	}
	subscription[1] = 1
	b := tr.assignment("@" + list)
	return append(subscription, b[2:len(b)-4]...)
}

func (tr *tracer) beat(w words) {
	r := &wire.ConsumerGroupHeartbeatRequest{GroupID: w.arg(1), MemberID: strings.TrimPrefix(w.arg(2), "-"), MemberEpoch: int32(tr.parse(w.arg(3))),
		InstanceID: w.null("instance"), RackID: w.null("rack"), SubscribedTopicRegex: w.null("regex"), ServerAssignor: w.null("assignor"), RebalanceTimeoutMs: -1}
	owned := w.null("owned")
	if r.MemberEpoch == joinEpoch && !w.has("bare") {
		r.RebalanceTimeoutMs, owned.Valid = 30_000, true
	}
	r.RebalanceTimeoutMs = int32(tr.number(&w, "timeout", int64(r.RebalanceTimeoutMs)))
	if owned.Valid {
		r.TopicPartitions = []wire.ConsumerGroupHeartbeatRequestTopicPartitions{}
		for run := range slotsOfNames(tr.cluster.image, tr.partitions(owned.Value), 0).runs() {
			r.TopicPartitions = append(r.TopicPartitions, wire.ConsumerGroupHeartbeatRequestTopicPartitions{TopicID: topicID(run[0].set), Partitions: run.partitions()})
		}
	}
	if topics := w.null("topics"); topics.Valid {
		r.SubscribedTopicNames = append([]string{}, strings.FieldsFunc(topics.Value, func(c rune) bool { return c == ',' })...)
	}
	var resp wire.ConsumerGroupHeartbeatResponse
	if refusal := CheckConsumerHeartbeat(r, int16(1-count(w.has("v0"))), nil); refusal.Code != wire.None {
		resp.ErrorCode, resp.ErrorMessage = refusal.Code, wire.Str(refusal.Message)
	} else {
		client := &Client{ID: "c", Host: "/127.0.0.1", MayDescribe: func(topic string) bool { return topic != w.fields["hidden"] }}
		tr.shard.ConsumerHeartbeat(tr.now, client, r, &resp)
	}
	tr.flush()
	fmt.Fprintf(&tr.out, "#%d beat: %s", tr.requests, codeText(resp.ErrorCode))
	if resp.ErrorCode != wire.None {
		fmt.Fprintf(&tr.out, " %s\n", resp.ErrorMessage.Value)
		return
	}
	fmt.Fprintf(&tr.out, " member=%s epoch=%d interval=%d", resp.MemberID.Value, resp.MemberEpoch, resp.HeartbeatIntervalMs)
	if resp.Assignment != nil {
		tr.out.WriteString(" assignment:")
		for _, t := range resp.Assignment.TopicPartitions {
			fmt.Fprintf(&tr.out, " %s%v", tr.cluster.image.TopicByID(t.TopicID).Name, t.Partitions)
		}
	}
	tr.out.WriteByte('\n')
}

func (tr *tracer) describeConsumers(groupID string) {
	var d wire.ConsumerGroupDescribeResponseGroup
	tr.shard.DescribeConsumerGroup(groupID, &d)
	if d.ErrorCode != wire.None {
		fmt.Fprintf(&tr.out, "#%d %s %s\n", tr.requests, codeText(d.ErrorCode), d.ErrorMessage.Value)
		return
	}
	fmt.Fprintf(&tr.out, "#%d %s: %s epoch=%d target=%d %s\n", tr.requests, d.GroupID, d.GroupState, d.GroupEpoch, d.AssignmentEpoch, d.AssignorName)
	text := func(a wire.ConsumerGroupDescribeResponseAssignment) (s string) {
		for _, t := range a.TopicPartitions {
			s += fmt.Sprint(t.TopicName, t.Partitions)
		}
		return s
	}
	for _, m := range d.Members {
		fmt.Fprintf(&tr.out, "  %s type=%d instance=%s rack=%s epoch=%d topics=%v regex=%s has=%s target=%s\n", m.MemberID, m.MemberType, nullText(m.InstanceID),
			nullText(m.RackID), m.MemberEpoch, m.SubscribedTopicNames, nullText(m.SubscribedTopicRegex), text(m.Assignment), text(m.TargetAssignment))
	}
}
