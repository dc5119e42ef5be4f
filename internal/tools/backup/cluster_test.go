package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/migrate"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantProblem fails the test unless the error has that code and a remedy.
func wantProblem(t *testing.T, err error, code string) {
	t.Helper()
	if e := new(migrate.Error); !errors.As(err, &e) || e.Code != code || e.Hint == "" {
		t.Fatalf("got %v, want an error with the code %s", err, code)
	}
}

// node is a broker in the test process.
type node struct {
	*kadm.Client
	t       *testing.T
	broker  *broker.Node
	dir     string
	address string
	client  *kgo.Client
}

func serve(t *testing.T, dir string, settings ...string) *node {
	t.Helper()
	b, err := broker.Start(broker.Options{DataDir: dir, Shared: true, Fatal: func(err error) { t.Error(err) }, Properties: `
		node.id=1
		listeners=PLAINTEXT://127.0.0.1:0
		log.cleaner.backoff.ms=10
		offsets.topic.num.partitions=1
		share.coordinator.state.topic.num.partitions=1
		transaction.state.log.num.partitions=1
		` + strings.Join(settings, "\n")})
	must(t, err)
	t.Cleanup(b.Kill)
	n := &node{t: t, broker: b, dir: dir, address: b.Addrs()["PLAINTEXT"].String()}
	n.client = n.connect()
	n.Client = kadm.NewClient(n.client)
	return n
}

func (n *node) connect(options ...kgo.Opt) *kgo.Client {
	options = append([]kgo.Opt{kgo.ClientID("millrace-cli")}, options...)
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.address), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	must(n.t, err)
	n.t.Cleanup(c.Close)
	return c
}

func (n *node) create(topic string, partitions int32, settings ...string) {
	n.t.Helper()
	set := map[string]*string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		set[name] = &value
	}
	_, err := n.CreateTopic(n.t.Context(), partitions, 1, set, topic)
	must(n.t, err)
}

// write sends records of the form key=value to a partition. A key alone is a tombstone.
func (n *node) write(topic string, partition int32, texts ...string) {
	n.t.Helper()
	var records []*kgo.Record
	for _, text := range texts {
		r := &kgo.Record{Topic: topic, Partition: partition, Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "empty", Value: []byte{}}}}
		key, value, ok := strings.Cut(text, "=")
		r.Key = []byte(key)
		if ok {
			r.Value = []byte(value)
		}
		if key == "" { // neither a key nor a timestamp
			r.Key, r.Timestamp = nil, time.UnixMilli(-1)
		}
		records = append(records, r)
	}
	c := n.connect(kgo.ManualFlushing()) // the records form one batch
	defer c.Close()
	sent := kgo.AbortingFirstErrPromise(c)
	for _, r := range records {
		c.Produce(n.t.Context(), r, sent.Promise())
	}
	must(n.t, errors.Join(c.Flush(n.t.Context()), sent.Err()))
}

// read returns the bounds and the committed records of all partitions of the users, as text.
func (n *node) read() string {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), wait.Limit)
	defer cancel()
	c := n.connect() // has no cached metadata
	defer c.Close()
	starts, err := kadm.NewClient(c).ListStartOffsets(ctx)
	must(n.t, err)
	ends, err := kadm.NewClient(c).ListEndOffsets(ctx)
	must(n.t, errors.Join(err, starts.Error(), ends.Error()))
	lines := map[string]string{}
	unread := 0
	from := map[string]map[int32]kgo.Offset{}
	starts.Each(func(o kadm.ListedOffset) {
		lines[fmt.Sprint(o.Topic, "-", o.Partition)] = fmt.Sprintf("%s-%d from %d:", o.Topic, o.Partition, o.Offset)
		if o.Offset < ends[o.Topic][o.Partition].Offset {
			unread++
			if from[o.Topic] == nil {
				from[o.Topic] = map[int32]kgo.Offset{}
			}
			from[o.Topic][o.Partition] = kgo.NewOffset().At(o.Offset)
		}
	})
	reader := n.connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.ConsumePartitions(from))
	defer reader.Close()
	for unread > 0 {
		fetches := reader.PollFetches(ctx)
		must(n.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset+1 == ends[r.Topic][r.Partition].Offset {
				unread--
			}
			if !r.Attrs.IsControl() {
				text := fmt.Sprintf(" %d:%s=%.8s", r.Offset, r.Key, r.Value)
				if len(r.Headers) == 2 { // a record of write
					text += fmt.Sprint("(", r.Timestamp.UnixMilli(), r.Key == nil, r.Value == nil, r.Headers[0].Value == nil, r.Headers[1].Value == nil, ")")
				}
				lines[fmt.Sprint(r.Topic, "-", r.Partition)] += text
			}
		})
	}
	return strings.Join(slices.Sorted(maps.Values(lines)), "\n")
}

// save makes a backup and returns its notes. change may alter the options.
func (n *node) save(ctx context.Context, dir string, change func(*Options)) (s *Summary, notes string, err error) {
	var mu sync.Mutex
	o := Options{Source: n.connect(), Timeout: wait.Limit, Dir: dir, Copied: func(int64) {},
		Connect: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		Note: func(text string) {
			mu.Lock()
			defer mu.Unlock()
			notes += text + "\n"
		}}
	defer o.Source.Close()
	if change != nil {
		change(&o)
	}
	s, err = Save(ctx, o)
	return s, notes, err
}

// mustSave makes a complete backup whose notes contain some texts.
func (n *node) mustSave(dir string, noted ...string) *Summary {
	n.t.Helper()
	s, notes, err := n.save(n.t.Context(), dir, nil)
	must(n.t, err)
	if !s.Complete || (len(noted) == 0 && notes != "") || slices.ContainsFunc(noted, func(text string) bool { return !strings.Contains(notes, text) }) {
		n.t.Fatalf("the backup lacks %q; its notes are %q, want %q", s.Lacks, notes, noted)
	}
	return s
}

func noProgress(int64) func(int64) { return func(int64) {} }

func restoreTo(t *testing.T, backup, dir string) error {
	_, err := Restore(t.Context(), RestoreOptions{Backup: backup, DataDir: dir, Node: Alone, Log: slog.New(slog.DiscardHandler), Progress: noProgress})
	return err
}

// restored starts a node from a backup, and checks its records.
func restored(t *testing.T, backup, want string) *node {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	must(t, restoreTo(t, backup, dir))
	n := serve(t, dir)
	if got := n.read(); got != want {
		t.Fatalf("the restored node has\n%s\nwant\n%s", got, want)
	}
	return n
}

// hookedConn calls a func before each write.
type hookedConn struct {
	net.Conn
	before func(frame []byte)
}

func (c hookedConn) Write(b []byte) (int, error) {
	c.before(b)
	return c.Conn.Write(b)
}
