package e2e

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

var (
	groupFigures  = flag.Bool("group-figures", false, "take the figures of groups: CPU of the broker per commit and per heartbeat")
	groupPeer     = flag.String("group-peer", "", "PID@HOST:PORT of another broker that gets the same load, in turns with ours; it needs group.initial.rebalance.delay.ms=0")
	groupCount    = flag.Int("group-count", 100, "groups of the load, each with one member and a connection of its own")
	groupRate     = flag.Int("group-rate", 10_000, "requests a second of all groups together")
	groupSeconds  = flag.Int("group-seconds", 10, "length of one turn")
	groupTurns    = flag.Int("group-turns", 3, "turns")
	groupParts    = flag.Int("group-partitions", 3, "partitions of one commit")
	groupSettings = flag.String("group-settings", "", "settings of our broker: key=value,key=value")
)

// TestGroupFigures prints the costs of commits and heartbeats for Millrace. -group-peer names
// another broker to compare it with in the same run. The test needs -group-figures. Requests have
// due times, and latencies count from there. The test has no time limits.
func TestGroupFigures(t *testing.T) {
	if !*groupFigures {
		t.Skip("not asked for: -group-figures")
	}
	var settings []string
	if *groupSettings != "" {
		settings = strings.Split(*groupSettings, ",")
	}
	dir := t.TempDir()
	b := start(t, dir, 0, settings...)
	loads := []*groupLoad{newGroupLoad(t, "millrace", b.Kafka, b.Pid())}
	if *groupPeer != "" {
		pid, addr, ok := strings.Cut(*groupPeer, "@")
		n, err := strconv.Atoi(pid)
		if !ok || err != nil {
			t.Fatalf("-group-peer %q: want PID@HOST:PORT", *groupPeer)
		}
		loads = append(loads, newGroupLoad(t, "peer", addr, n))
	}
	for _, l := range loads { // a JVM first has to compile the code
		l.run(l.commits, *groupSeconds/2+1)
		l.run(l.heartbeats, *groupSeconds/2+1)
	}
	for turn := range *groupTurns {
		for _, l := range loads {
			t.Logf("turn %d  %-9s %s", turn+1, l.name, l.run(l.commits, *groupSeconds))
			t.Logf("turn %d  %-9s %s", turn+1, l.name, l.run(l.heartbeats, *groupSeconds))
			t.Logf("turn %d  %-9s %s", turn+1, l.name, l.idle(3))
		}
	}
	b = figureGroupRestart(t, b, dir, true, settings)
	figureGroupRestart(t, b, dir, false, settings)
}

// groupLoad is a broker under load.
type groupLoad struct {
	t       *testing.T
	name    string
	addr    string
	pid     int
	members []*loadMember
	sent    int64 // number of committed offsets

	commits, heartbeats *loadKind
}

type loadKind struct{ name string }

// loadMember is the only member of its group.
type loadMember struct {
	conn      net.Conn
	commit    []byte // frame in which the correlation id and the offsets are patched
	offsetsAt []int
	beat      *kmsg.HeartbeatRequest
	heartbeat []byte // the same for heartbeats
}

const loadMark = 0x1122334455667788 // marks the positions of offsets in a frame

func newGroupLoad(t *testing.T, name, addr string, pid int) *groupLoad {
	l := &groupLoad{t: t, name: name, addr: addr, pid: pid, commits: &loadKind{"commit"}, heartbeats: &loadKind{"heartbeat"}}
	c := l.dial()
	defer c.Close()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Version, create.TimeoutMillis = 5, 20_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = "group-load"
	topic.NumPartitions = int32(*groupParts)
	topic.ReplicationFactor = 1
	create.Topics = append(create.Topics, topic)
	l.ask(c, create)
	for i := range *groupCount {
		l.members = append(l.members, l.member(fmt.Sprint("load-", i)))
	}
	return l
}

func (l *groupLoad) dial() net.Conn {
	c, err := net.Dial("tcp", l.addr)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { c.Close() })
	return c
}

// ask sends a request and returns the response.
func (l *groupLoad) ask(c net.Conn, req kmsg.Request) kmsg.Response {
	l.t.Helper()
	c.SetDeadline(time.Now().Add(wait.Limit))
	defer c.SetDeadline(time.Time{})
	body, err := ask(c, frame(1, req))
	if err != nil {
		l.t.Fatalf("%T: %v", req, err)
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	body = body[4:]
	if resp.IsFlexible() {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		l.t.Fatalf("%T: %v", req, err)
	}
	return resp
}

// again repeats a request until the coordinator is available.
func (l *groupLoad) again(c net.Conn, req kmsg.Request, code func(kmsg.Response) int16) (resp kmsg.Response) {
	l.t.Helper()
	wait.For(l.t, "the coordinator", func() bool {
		resp = l.ask(c, req)
		switch err := kerr.ErrorForCode(code(resp)); err {
		case kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable, kerr.NotCoordinator, kerr.RebalanceInProgress:
			return false
		case nil, kerr.MemberIDRequired:
			return true
		default:
			l.t.Fatalf("%T: %v", req, err)
			return false
		}
	})
	return resp
}

func (l *groupLoad) member(group string) *loadMember {
	m := &loadMember{conn: l.dial()}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version, find.CoordinatorKey = 3, group
	l.again(m.conn, find, func(r kmsg.Response) int16 { return r.(*kmsg.FindCoordinatorResponse).ErrorCode })
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version = 7
	join.Group = group
	join.SessionTimeoutMillis = 300_000
	join.RebalanceTimeoutMillis = 60_000
	join.ProtocolType = "consumer"
	protocol := kmsg.NewJoinGroupRequestProtocol()
	protocol.Name = "range"
	subscription := kmsg.NewConsumerMemberMetadata()
	subscription.Topics = []string{"group-load"}
	protocol.Metadata = subscription.AppendTo(nil)
	join.Protocols = append(join.Protocols, protocol)
	joined := func() *kmsg.JoinGroupResponse {
		return l.again(m.conn, join, func(r kmsg.Response) int16 { return r.(*kmsg.JoinGroupResponse).ErrorCode }).(*kmsg.JoinGroupResponse)
	}
	join.MemberID = joined().MemberID
	generation := joined().Generation
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Version = 3
	sync.Group = group
	sync.Generation = generation
	sync.MemberID = join.MemberID
	assignment := kmsg.NewSyncGroupRequestGroupAssignment()
	assignment.MemberID = join.MemberID
	sync.GroupAssignment = append(sync.GroupAssignment, assignment)
	l.again(m.conn, sync, func(r kmsg.Response) int16 { return r.(*kmsg.SyncGroupResponse).ErrorCode })

	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Version = 8
	commit.Group = group
	commit.Generation = generation
	commit.MemberID = join.MemberID
	topic := kmsg.NewOffsetCommitRequestTopic()
	topic.Topic = "group-load"
	for p := range int32(*groupParts) {
		partition := kmsg.NewOffsetCommitRequestTopicPartition()
		partition.Partition = p
		partition.Offset = loadMark
		partition.Metadata = kmsg.StringPtr("")
		topic.Partitions = append(topic.Partitions, partition)
	}
	commit.Topics = append(commit.Topics, topic)
	m.commit = frame(0, commit)
	mark := binary.BigEndian.AppendUint64(nil, loadMark)
	for at := 0; ; {
		i := bytes.Index(m.commit[at:], mark)
		if i < 0 {
			break
		}
		m.offsetsAt = append(m.offsetsAt, at+i)
		at += i + len(mark)
	}
	heartbeat := kmsg.NewPtrHeartbeatRequest()
	heartbeat.Version = 4
	heartbeat.Group = group
	heartbeat.Generation = generation
	heartbeat.MemberID = join.MemberID
	m.beat, m.heartbeat = heartbeat, frame(0, heartbeat)
	return m
}

func readFrame(r io.Reader, buf []byte) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint32(size[:]))
	if cap(buf) < n {
		buf = make([]byte, n)
	}
	_, err := io.ReadFull(r, buf[:n])
	return buf[:n], err
}

// run sends one kind of request at a fixed rate for the given time, and waits for all responses.
func (l *groupLoad) run(kind *loadKind, seconds int) string {
	total := *groupRate * seconds
	latency := make([]time.Duration, total)
	interval := time.Second / time.Duration(*groupRate)
	var readers sync.WaitGroup
	var failed atomic.Int64
	began := time.Now().Add(10 * time.Millisecond)
	for i, m := range l.members {
		readers.Go(func() {
			var buf []byte
			m.conn.SetReadDeadline(began.Add(time.Duration(seconds)*time.Second + 60*time.Second))
			for k := i; k < total; k += len(l.members) {
				body, err := readFrame(m.conn, buf)
				if err != nil {
					l.t.Errorf("%s: %v", l.name, err)
					return
				}
				buf = body
				at := int(binary.BigEndian.Uint32(body))
				latency[at] = time.Since(began.Add(time.Duration(at) * interval))
				if code := codeOf(kind == l.commits, body); code != 0 {
					failed.Add(1)
				}
			}
		})
	}
	before := brokertest.CPU(l.t, l.pid)
	for k := 0; k < total; {
		if wait := time.Until(began.Add(time.Duration(k) * interval)); wait > 0 {
			// the rate of the load; the test does not wait for a result here
			time.Sleep(max(wait, time.Millisecond))
		}
		for due := min(total, int(time.Since(began)/interval)+1); k < due; k++ {
			m := l.members[k%len(l.members)]
			f := m.heartbeat
			if kind == l.commits {
				f = m.commit
				l.sent++
				for _, at := range m.offsetsAt {
					binary.BigEndian.PutUint64(f[at:], uint64(l.sent))
				}
			}
			// the correlation id, after size, key and version
			binary.BigEndian.PutUint32(f[8:], uint32(k))
			if _, err := m.conn.Write(f); err != nil {
				l.t.Fatalf("%s: %v", l.name, err)
			}
		}
	}
	readers.Wait()
	took := time.Since(began)
	used := brokertest.CPU(l.t, l.pid) - before
	slices.Sort(latency)
	at := func(q float64) time.Duration { return latency[int(q*float64(total-1))].Round(10 * time.Microsecond) }
	s := fmt.Sprintf("%d %ss in %.2f s (%.0f/s), %d failed; broker CPU %.1f us each, %.2f cores; latency p50 %v p99 %v p99.9 %v max %v", total, kind.name,
		took.Seconds(), float64(total)/took.Seconds(), failed.Load(), float64(used.Microseconds())/float64(total), used.Seconds()/took.Seconds(), at(0.5), at(0.99),
		at(0.999), at(1))
	if failed.Load() > 0 {
		l.t.Errorf("%s: %s", l.name, s)
	}
	return s
}

// codeOf returns the first error code in a response, after the correlation id and the tagged
// fields.
func codeOf(commit bool, body []byte) int16 {
	if !commit {
		return int16(binary.BigEndian.Uint16(body[9:])) // after the throttle time
	}
	resp := kmsg.OffsetCommitResponse{Version: 8}
	if resp.ReadFrom(body[5:]) != nil || len(resp.Topics) != 1 {
		return -1
	}
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			return p.ErrorCode
		}
	}
	return 0
}

// idle returns the costs of the groups without any requests.
func (l *groupLoad) idle(seconds int) string {
	before := brokertest.CPU(l.t, l.pid)
	time.Sleep(time.Duration(seconds) * time.Second)
	return fmt.Sprintf("idle: broker CPU %.2f %% of a core, RssAnon %d kB", 100*(brokertest.CPU(l.t, l.pid)-before).Seconds()/float64(seconds),
		brokertest.Status(l.t, l.pid, "RssAnon"))
}

// figureGroupRestart measures a start with the records that the load has left in the offsets topic.
func figureGroupRestart(t *testing.T, b *broker, dir string, clean bool, settings []string) *broker {
	if clean {
		b.Stop()
	} else {
		b.Kill()
	}
	bytes := 0
	logs, _ := filepath.Glob(filepath.Join(dir, "__consumer_offsets-*", "*.log"))
	for _, name := range logs {
		if info, err := os.Stat(name); err == nil {
			bytes += int(info.Size())
		}
	}
	began := time.Now()
	again := start(t, dir, b.Port(), settings...)
	ready := time.Since(began)
	firstProduce(t, again, "first")
	produced := time.Since(began)
	l := &groupLoad{t: t, name: "millrace", addr: again.Kafka, pid: again.Pid()}
	list := kmsg.NewPtrListGroupsRequest()
	l.again(l.dial(), list, func(r kmsg.Response) int16 { return r.(*kmsg.ListGroupsResponse).ErrorCode })
	loaded := time.Since(began)
	t.Logf("restart (clean: %v), %d MB in %d logs of groups: ready %v, first acknowledged produce %v, all groups loaded %v, CPU %v, RssAnon %d kB", clean, bytes>>20,
		len(logs), ready, produced, loaded, brokertest.CPU(t, again.Pid()), brokertest.Status(t, again.Pid(), "RssAnon"))
	return again
}
