package e2e

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// While the kernel closes the sockets of a killed leader, the other brokers cannot tell it from a
// frozen one. They must hold their Metadata responses for that time.
func TestMetadataAllowsANearLeaderTimeToCloseItsSockets(t *testing.T) {
	t.Parallel()
	c := newThreeWithoutDemotion(t)
	client := c.Client()
	admin := kadm.NewClient(client)
	createTopic(t, admin, 1, 3, nil, "t")
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("t")}}
	// A broker needs one quick response to know that the leader is near. A busy machine may delay
	// single responses without any wait.
	inARow := 0
	wait.ForNoError(t, "three responses in a row that wait for 100 ms", func() error {
		leader := c.AwaitInSync(admin, "t")[0].Leader
		pid := c.Nodes[leader-1].Pid()
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			return err
		}
		defer syscall.Kill(pid, syscall.SIGCONT)
		began := time.Now()
		_, err := client.Broker(int(leader%3+1)).Request(bounded(t), request)
		waited := time.Since(began)
		inARow++
		if err != nil || waited < 100*time.Millisecond {
			inARow = 0
		}
		return errorUnless(inARow == 3, "the last response came after %v: %v", waited, err)
	})
}

// A producer that gets the dead leader in a Metadata response waits for its MetadataMinAge of 5 s.
func TestDefaultProducersLeaveAKilledLeaderWithManyConnections(t *testing.T) {
	effort.OnlyFull(t, "the kernel of a busy machine may need longer than the brokers wait")
	// A slow machine that is otherwise idle needs 60 to 85 ms to close these connections.
	const connections = 2000
	const kills, producers = 5, 20
	c := newThreeWithoutDemotion(t)
	admin := kadm.NewClient(c.Client())
	createTopic(t, admin, 1, 3, nil, "t")
	var late atomic.Int32
	for range kills {
		leader := int(c.AwaitInSync(admin, "t")[0].Leader - 1)
		var idle []net.Conn
		for range connections {
			conn, err := net.Dial("tcp", c.At.Clients[leader])
			if err != nil {
				t.Fatal(err)
			}
			idle = append(idle, conn)
		}
		began := time.Now()
		var isKilled atomic.Bool
		var running sync.WaitGroup
		for range producers {
			client := brokertest.Connect(t, c.Seeds(), kgo.DefaultProduceTopic("t"))
			running.Go(func() {
				defer client.Close()
				tick := time.NewTicker(10 * time.Millisecond)
				defer tick.Stop()
				for isLast := false; !isLast; <-tick.C {
					isLast = isKilled.Load()
					sent := time.Now()
					if err := client.ProduceSync(bounded(t), &kgo.Record{}).FirstErr(); err != nil {
						t.Error(err)
						return
					}
					if time.Since(sent) > 3*time.Second {
						late.Add(1)
					}
				}
			})
		}
		wait.For(t, "metadata that the producers may refresh", func() bool { return time.Since(began) > 6*time.Second })
		killed := time.Now()
		c.Nodes[leader].Kill()
		ended := time.Since(killed)
		isKilled.Store(true)
		running.Wait()
		t.Logf("the process has ended %v after the kill, and the producers after %v", ended, time.Since(killed))
		for _, conn := range idle {
			conn.Close()
		}
		c.Start(leader)
	}
	t.Logf("%d of %d producers have waited for their next Metadata request", late.Load(), kills*producers)
	if late.Load() > kills*producers/20 {
		t.Error("that is more than one in twenty")
	}
}
