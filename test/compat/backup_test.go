//go:build compat

package compat

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/backup"
	"github.com/millrace/millrace/wire"
)

// lateConn delays the requests for offsets by several commits of Relay.
type lateConn struct{ net.Conn }

func (c lateConn) Write(frame []byte) (int, error) {
	if frame[5] == byte(wire.KeyListOffsets) || frame[5] == byte(wire.KeyOffsetForLeaderEpoch) {
		time.Sleep(400 * time.Millisecond)
	}
	return c.Conn.Write(frame)
}

// Kafka Streams passes records from in to mid to out, while backups are made whose requests reach
// one node late. No restore has a record in out that mid lacks. After the last one the applications
// go on, and out gets each record once.
func TestStreamsStaysExactlyOnceAfterARestore(t *testing.T) {
	if bootstrap != "" {
		t.Skip("needs a cluster of its own")
	}
	c := newTrio(t, false, "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3")
	c.found()
	addr := strings.Join(c.addresses, ",")
	state := t.TempDir()
	dir := t.TempDir()
	in := fresh(t, addr, "in", 2)
	mid := fresh(t, addr, "mid", 2)
	out := fresh(t, addr, "out", 2)
	relay := func(addr string) *process {
		return program{name: "streams", argv: compatJava(t, "Relay")}.start(t, addr, "relay", "--topics", in+","+mid+","+out, "--state", state)
	}
	count := func(addr, topic string) map[string]int {
		keys := map[string]int{}
		for _, r := range committedRecords(t, addr, topic) {
			keys[string(r.Key)]++
		}
		return keys
	}
	app, source := relay(addr), connect(t, addr, kgo.DefaultProduceTopic(in), kgo.ProducerLinger(0))
	load, stop := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	defer producer.Wait()
	defer stop()
	producer.Go(func() {
		for n := 0; load.Err() == nil; n++ {
			source.ProduceSync(load, &kgo.Record{Key: fmt.Append(nil, n)}) // the test compares with what in has
			time.Sleep(5 * time.Millisecond)
		}
	})
	app.until("records in out", func(es []event) bool { return len(named(es, out)) > 0 })

	var restored *server
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	for _, late := range c.addresses {
		client := connect(t, addr, kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if address == late {
				conn = lateConn{conn}
			}
			return conn, err
		}))
		s, err := backup.Save(t.Context(), backup.Options{Source: client, Connect: dial, Timeout: wait.Limit, Dir: dir, Note: func(text string) { t.Log(text) }, Copied: func(int64) {}})
		if err != nil || !s.Complete {
			t.Fatalf("the backup: %+v, %v", s, err)
		}
		data := t.TempDir()
		run(t, time.Minute, nil, io.Discard, millrace, "restore", dir, "--data-dir", data)
		restored = startMillrace(t, data)
		inMid, ahead := count(restored.Kafka, mid), count(restored.Kafka, out)
		maps.DeleteFunc(ahead, func(key string, _ int) bool { return inMid[key] > 0 })
		if len(ahead) > 0 {
			t.Errorf("with %s late, out has %d records that mid lacks", late, len(ahead))
		}
	}
	stop()
	app.kill()

	relay(restored.Kafka)
	want, got := count(restored.Kafka, in), map[string]int{}
	wait.For(t, "all records in out", func() bool { got = count(restored.Kafka, out); return len(got) >= len(want) })
	maps.DeleteFunc(got, func(key string, n int) bool { return want[key] == n })
	if len(got) > 0 {
		t.Errorf("out has these records too often: %v", got)
	}
}
