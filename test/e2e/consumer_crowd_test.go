package e2e

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

const crowdSession = 10 * time.Second

// A thousand members share a thousand partitions, while members are killed, leave and join, and the
// broker is killed. No partition ever has two owners, and each gets one. The test logs what an idle
// member costs the broker.
func TestAThousandConsumers(t *testing.T) {
	effort.OnlyFull(t, "waits for the sessions of killed members")
	const size = 1000
	b := startAtFixedAddress(t, "log.dirs="+t.TempDir(), fmt.Sprint("group.consumer.session.timeout.ms=", crowdSession.Milliseconds()))
	admin := kadm.NewClient(b.Client())
	createTopic(t, admin, size, 1, nil, "t")
	wait.ForNoError(t, "the coordinator", func() error {
		_, err := admin.FetchOffsets(bounded(t), "crowd")
		return err
	})
	memory := brokertest.Status(t, b.Pid(), "RssAnon")
	c := &consumerCrowd{t: t, addr: b.Kafka, owners: map[int32]*crowdMember{}}
	defer c.running.Wait()
	members := make([]*crowdMember, size)
	for i := range members {
		members[i] = c.start()
		defer func() { members[i].kill() }()
	}
	c.awaitOnePartitionEach(size)

	const idle = 5 * time.Second
	before := brokertest.CPU(t, b.Pid())
	time.Sleep(idle)
	t.Logf("an idle member costs %v of CPU a second, and %d kB with its connection", (brokertest.CPU(t, b.Pid())-before)/size/(idle/time.Second),
		(brokertest.Status(t, b.Pid(), "RssAnon")-memory)/size)

	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	for round := range 3 {
		for _, i := range r.Perm(size)[:100] {
			if r.IntN(2) == 0 {
				members[i].kill()
			} else {
				close(members[i].leave)
			}
			members[i] = c.start()
			time.Sleep(10 * time.Millisecond) // the pace of the changes
		}
		if round == 1 {
			b.KillAndRestart()
		}
		c.awaitOnePartitionEach(size)
	}
}

// consumerCrowd has members that speak ConsumerGroupHeartbeat, each on its own connection.
type consumerCrowd struct {
	t       *testing.T
	addr    string
	running sync.WaitGroup
	started int

	mu     sync.Mutex
	owners map[int32]*crowdMember
}

type crowdMember struct {
	kill  func()
	leave chan struct{}
	owned []int32
	until time.Time // earliest end of the member's session; a busy machine may let it end
}

func (c *consumerCrowd) start() *crowdMember {
	ctx, kill := context.WithCancel(context.Background())
	m := &crowdMember{kill: kill, leave: make(chan struct{})}
	c.started++
	id := fmt.Sprint("member-", c.started)
	c.running.Go(func() { c.run(ctx, m, id) })
	return m
}

func (c *consumerCrowd) run(ctx context.Context, m *crowdMember, id string) {
	link := crowdLink{addr: c.addr}
	defer link.close()
	defer c.own(m, nil, time.Time{})
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version = 1
	r.Group = "crowd"
	r.MemberID = id
	var topic [16]byte
	for full := true; ; {
		if full {
			r.RebalanceTimeoutMillis = 60_000
			r.SubscribedTopicNames = []string{"t"}
			r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			if len(m.owned) > 0 {
				r.Topics = append(r.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic, Partitions: m.owned})
			}
		}
		sent, pause := time.Now(), 200*time.Millisecond
		got, err := link.ask(r)
		r.RebalanceTimeoutMillis = -1
		r.SubscribedTopicNames = nil
		r.Topics = nil
		full = true
		switch code := wire.Code(got.ErrorCode); {
		case err != nil, code == wire.NotCoordinator, code == wire.CoordinatorLoadInProgress, code == wire.CoordinatorNotAvailable:
		case code == wire.UnknownMemberID, code == wire.FencedMemberEpoch:
			r.MemberEpoch = 0
			c.own(m, nil, sent)
		case code != wire.None:
			c.t.Errorf("%s: %v", id, code)
			return
		default:
			next := m.owned
			if got.Assignment != nil {
				next = nil
				for _, t := range got.Assignment.Topics {
					topic, next = t.TopicID, t.Partitions
				}
			}
			r.MemberEpoch = got.MemberEpoch
			full = fmt.Sprint(next) != fmt.Sprint(m.owned)
			pause = time.Duration(got.HeartbeatIntervalMillis) * time.Millisecond
			c.own(m, next, sent)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.leave:
			c.own(m, nil, sent)
			r.MemberEpoch = -1
			_, _ = link.ask(r) // otherwise its session ends
			return
		case <-time.After(pause):
		}
	}
}

// own makes a member the owner of these partitions, by the answer to a request of that time.
func (c *consumerCrowd) own(m *crowdMember, next []int32, sent time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range m.owned {
		if c.owners[p] == m {
			delete(c.owners, p)
		}
	}
	m.owned, m.until = next, sent.Add(crowdSession)
	for _, p := range next {
		if other, now := c.owners[p], time.Now(); other != nil && now.Before(other.until) && now.Before(m.until) {
			c.t.Errorf("partition %d has two owners", p)
		}
		c.owners[p] = m
	}
}

func (c *consumerCrowd) awaitOnePartitionEach(size int) {
	began := time.Now()
	wait.ForNoError(c.t, "one partition for each member", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		single := 0
		for _, m := range c.owners {
			if len(m.owned) == 1 {
				single++
			}
		}
		return errorUnless(single == size, "%d partitions have an owner, and %d members have one partition", len(c.owners), single)
	})
	c.t.Logf("balanced after %v", time.Since(began).Round(time.Millisecond))
}

// crowdLink is a connection that is opened again after an error.
type crowdLink struct {
	addr string
	conn net.Conn
}

func (l *crowdLink) ask(r *kmsg.ConsumerGroupHeartbeatRequest) (got kmsg.ConsumerGroupHeartbeatResponse, err error) {
	defer func() {
		if err != nil {
			l.close()
		}
	}()
	if l.conn == nil {
		if l.conn, err = net.Dial("tcp", l.addr); err != nil {
			return got, err
		}
	}
	_ = l.conn.SetDeadline(time.Now().Add(wait.Limit)) // a failure shows in the write
	var size [4]byte
	if _, err = l.conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, r, 0)); err == nil {
		_, err = io.ReadFull(l.conn, size[:])
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if err == nil {
		_, err = io.ReadFull(l.conn, frame)
	}
	got.Version = r.Version
	if err == nil {
		err = got.ReadFrom(frame[5:])
	}
	return got, err
}

func (l *crowdLink) close() {
	if l.conn != nil {
		_ = l.conn.Close()
		l.conn = nil
	}
}
