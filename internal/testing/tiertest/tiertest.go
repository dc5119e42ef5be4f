// Package tiertest runs the life of a tiered cluster of three real nodes: transactions under
// faults, readers from offset 0, the replacement of a node, and a backup with its restore. test/e2e
// runs it small, and test/compat at full size with an S3 server and the clients of other projects.
package tiertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// Topic is the name of the tiered topic.
const Topic = "tiered"

const partitions = 3

// Bucket stands for the S3 server in Options.Faults.
const Bucket = -1

// Options describe a run.
type Options struct {
	URL string   // URL of the bucket
	Env []string // environment of nodes and commands; nil: the environment of the test
	// KillBucket ends the S3 server, and StartBucket starts it again.
	KillBucket, StartBucket func()
	// Faults lists the processes that are killed under load, one after the other. An element is
	// the index of a node, or the constant Bucket for the S3 server.
	Faults                          []int
	Bytes, SegmentBytes, LocalBytes int64 // size of all values together; segment.bytes; local.retention.bytes
	// Readers has further clients by name, besides franz-go, which reads in each run. A reader
	// starts at offset 0 and returns the keys of the committed records. It expects count records.
	Readers map[string]func(addresses string, count int) []string
}

type life struct {
	*brokertest.Cluster
	Options
	t     *testing.T
	admin *kadm.Client
	tool  brokertest.Tool
	login string // address of a node for SCRAM
}

// Run runs the test, and logs its figures.
func Run(t *testing.T, o Options) {
	c := &life{Options: o, t: t, tool: brokertest.Tool{T: t, Program: binary.Path(t), Env: o.Env}}
	c.Cluster = brokertest.NewCluster(t, binary.Path(t), make([]string, 3), "millrace.bucket="+o.URL,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-256", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	for i, n := range c.Nodes {
		host, _, _ := net.SplitHostPort(c.At.Clients[i])
		address := brokertest.FreeAddresses(t, host)[0]
		n.Env = o.Env
		n.Set("listeners=PLAINTEXT://" + c.At.Clients[i] + ",SASL_PLAINTEXT://" + address + ",CONTROLLER://" + c.At.Controllers[i])
		c.login = address
	}
	c.Start(0, 1, 2)
	c.admin = kadm.NewClient(c.Client())
	c.prepare()

	l, began := &load{life: c}, time.Now()
	for i, fault := range o.Faults {
		total := o.Bytes * int64(i+1) / int64(len(o.Faults))
		if fault == Bucket {
			l.write(total, o.KillBucket)
			o.StartBucket()
		} else {
			l.write(total, c.Nodes[fault].Kill)
			c.Start(fault)
			c.awaitHealth()
		}
	}
	t.Logf("%d MiB in %d transactions with %d kills: %v", l.sent.Load()>>20, len(l.outcomes), len(o.Faults), since(began))
	tails := c.awaitUploads()

	count := l.readWithFranz()
	for name, read := range o.Readers {
		began := time.Now()
		if err := l.check(read(c.addresses(), count)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		t.Logf("%s has read %d records: %v", name, count, since(began))
	}

	// The new node also gets the metadata and the states of the transactions.
	c.replaceNode(0, tails, tails+256<<10+int64(len(l.outcomes))<<10)
	c.backUpAndRestore(tails)
	l.readWithFranz()
	l.write(l.sent.Load()+2*partitions*o.SegmentBytes, func() {})
	c.awaitUploads()
	l.readWithFranz()
}

func since(began time.Time) time.Duration { return time.Since(began).Round(10 * time.Millisecond) }

func (c *life) addresses() string { return strings.Join(c.At.Clients, ",") }

// try repeats a request, because a busy machine can cause an election at any time.
func (c *life) try(what string, request func(ctx context.Context) error) {
	c.t.Helper()
	wait.ForNoError(c.t, what, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		return request(ctx)
	})
}

func (c *life) awaitHealth() {
	c.t.Helper()
	c.AwaitInSync(c.admin, Topic)
	c.AwaitInSync(c.admin, "__transaction_state")
}

const groupOffset = 7

// prepare creates the topic, and a user who may read it.
func (c *life) prepare() {
	c.try("the topic", func(ctx context.Context) error {
		_, err := c.admin.CreateTopic(ctx, partitions, 3, map[string]*string{"remote.storage.enable": new("true"),
			"segment.bytes": new(fmt.Sprint(c.SegmentBytes)), "local.retention.bytes": new(fmt.Sprint(c.LocalBytes))}, Topic)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		return err
	})
	c.try("the user", func(ctx context.Context) error {
		users, user := c.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "hers"}})
		_, acls := c.admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:alice").Topics(Topic).Groups("readers").
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
		return errors.Join(user, users.Error(), acls)
	})
	c.AwaitInSync(c.admin, Topic)
}

// awaitUploads waits until the bucket has all closed segments, and the leaders have applied the
// local retention. It returns the bytes of the values that are not in the bucket.
func (c *life) awaitUploads() (tails int64) {
	c.try("the uploads", func(ctx context.Context) error {
		ends, err1 := c.admin.ListEndOffsets(ctx, Topic)
		remote, err2 := c.admin.ListLatestRemoteOffsets(ctx, Topic)
		local, err3 := c.admin.ListLocalLogStartOffsets(ctx, Topic)
		err := errors.Join(err1, err2, err3, ends.Error(), remote.Error(), local.Error())
		tails = 0
		for p := range int32(partitions) {
			// A marker has an offset and no value.
			values := func(from int64) int64 {
				return (ends[Topic][p].Offset - from) * txnRecords / (txnRecords + partitions) * valueBytes
			}
			tail, kept := values(remote[Topic][p].Offset+1), values(local[Topic][p].Offset)
			tails += tail
			if err == nil && (tail > c.SegmentBytes || kept > c.LocalBytes+c.SegmentBytes || local[Topic][p].Offset <= 0) {
				err = fmt.Errorf("partition %d has %d bytes on the disk, and %d that are not in the bucket", p, kept, tail)
			}
		}
		return err
	})
	return tails
}

// readWithFranz reads and checks all committed records, and returns their number.
func (l *load) readWithFranz() int {
	l.t.Helper()
	began := time.Now()
	var ends kadm.ListedOffsets
	l.try("the end of all transactions", func(ctx context.Context) (err error) {
		stable, err1 := l.admin.ListCommittedOffsets(ctx, Topic)
		ends, err = l.admin.ListEndOffsets(ctx, Topic)
		for p := range int32(partitions) {
			if err == nil && stable[Topic][p].Offset != ends[Topic][p].Offset {
				err = fmt.Errorf("partition %d has an open transaction at offset %d", p, stable[Topic][p].Offset)
			}
		}
		return errors.Join(err, err1, ends.Error())
	})
	from := map[int32]kgo.Offset{}
	for p := range int32(partitions) {
		from[p] = kgo.NewOffset().At(0)
	}
	reader := l.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{Topic: from}), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))
	defer reader.Close()
	var keys []string
	for left := partitions; left > 0; {
		ctx, cancel := context.WithTimeout(l.t.Context(), wait.Limit)
		fetches := reader.PollFetches(ctx)
		cancel()
		if fetches.Err() != nil {
			l.t.Fatalf("after %d records: %v", len(keys), fetches.Err())
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				keys = append(keys, string(r.Key))
			}
			if r.Offset+1 == ends[Topic][r.Partition].Offset {
				left--
			}
		})
	}
	if err := l.check(keys); err != nil {
		l.t.Fatalf("franz-go: %v", err)
	}
	l.t.Logf("franz-go has read %d records: %v", len(keys), since(began))
	return len(keys)
}

func (c *life) empty(n *brokertest.Node) {
	n.Kill()
	if err := errors.Join(os.RemoveAll(n.Dir), os.Mkdir(n.Dir, 0o700)); err != nil {
		c.t.Fatal(err)
	}
}

// replaceNode follows docs/cluster.md for a lost disk. The new node may receive at most limit bytes.
func (c *life) replaceNode(i int, tails, limit int64) {
	n := c.Nodes[i]
	id := strconv.Itoa(i + 1)
	tool := c.tool.With("-b", c.addresses())
	c.empty(n)
	tool.Until(0, "cluster voter remove "+id)
	c.AwaitPartitions(c.admin, Topic, "two replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 2 })
	c.Start(i)
	c.awaitHealth()
	took, received := since(n.Started), brokertest.BytesRead(c.t, n.Pid())
	c.t.Logf("the new node is in sync %v after its start, and has received %d KiB for tails of %d KiB", took, received>>10, tails>>10)
	// The headers of the records and batches add less than a twentieth.
	if received < tails*9/10 || received > limit+tails/20 {
		c.t.Errorf("the new node has received %d bytes, and the tails have %d", received, tails)
	}
	tool.Until(0, "cluster voter add "+id)
}

// backUpAndRestore removes all nodes after a backup, and restores them.
func (c *life) backUpAndRestore(tails int64) {
	c.try("the offset of a group", func(ctx context.Context) error {
		var offsets kadm.Offsets
		offsets.AddOffset(Topic, 0, groupOffset, -1)
		return c.admin.CommitAllOffsets(ctx, "readers", offsets)
	})
	var saved struct {
		Kind     string
		Bytes    int64
		Referred int64 `json:"referred_bytes"`
	}
	began := time.Now()
	out, _ := c.tool.Succeed("", "backup", c.URL, "-b", c.addresses(), "-o", "json")
	err := json.Unmarshal([]byte(out), &saved)
	if err != nil || saved.Kind != "referring" || saved.Bytes > 2*tails+c.Bytes/100 || saved.Referred < c.Bytes-2*tails {
		c.t.Fatalf("the backup with tails of %d bytes: %s, %v", tails, out, err)
	}
	c.t.Logf("the backup has copied %d KiB, and refers to %d MiB: %v", saved.Bytes>>10, saved.Referred>>20, since(began))
	for _, n := range c.Nodes {
		c.empty(n)
	}
	began = time.Now()
	c.tool.Must(0, "backup verify "+c.URL, "is intact", "kind      referring")
	c.t.Logf("backup verify: %v", since(began))
	began = time.Now()
	for i, n := range c.Nodes {
		c.tool.With("--data-dir", n.Dir).Must(0, fmt.Sprint("restore ", c.URL, " --node ", i+1), "complete up to", "--bucket '"+c.URL+"'")
	}
	c.t.Logf("the restore of three nodes: %v", since(began))
	c.Start(0, 1, 2)
	c.admin = kadm.NewClient(c.Client())
	c.awaitHealth()

	alice := kadm.NewClient(brokertest.Connect(c.t, kgo.SeedBrokers(c.login), kgo.SASL(scram.Auth{User: "alice", Pass: "hers"}.AsSha256Mechanism())))
	c.try("the user and the group", func(ctx context.Context) error {
		offsets, err := alice.FetchOffsets(ctx, "readers")
		if at := offsets[Topic][0].At; err == nil && at != groupOffset {
			c.t.Fatalf("the restored group is at offset %d", at)
		}
		return err
	})
}
