package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// bucketUser is a cluster with the tiered topic t. It deletes dropped objects at once.
type bucketUser struct {
	nodes []*brokertest.Node
	t     *testing.T
	id    string // id of the cluster, if it was restored
}

func newBucketUser(t *testing.T, program, bucket string, nodes int) *bucketUser {
	settings := []string{"millrace.bucket=file://" + bucket, "millrace.bucket.delete.delay.ms=0"}
	if nodes > 1 {
		return &bucketUser{nodes: brokertest.NewCluster(t, program, make([]string, nodes), settings...).Nodes, t: t}
	}
	dir := t.TempDir()
	n := brokertest.NewNode(t, program, "--port", "0", "--data-dir", dir).Set(settings...)
	n.Dir = dir
	return &bucketUser{nodes: []*brokertest.Node{n}, t: t}
}

func (u *bucketUser) tool() brokertest.Tool {
	return brokertest.Tool{T: u.t, Program: u.nodes[0].Command[0]}.With("-b", u.nodes[0].Kafka)
}

// create starts a new cluster, whose bucket gets the records a and b. Only its disks have c.
func (u *bucketUser) create() *bucketUser {
	brokertest.StartAll(u.nodes...)
	u.tool().Until(0, "topic create t -p 1 -c segment.ms=1 -c retention.ms=-1"+makeTiered)
	u.write(2, "a", "b", "c")
	return u
}

// restore restores the nodes one by one, and starts them.
func (u *bucketUser) restore(from string) *bucketUser {
	for i, n := range u.nodes {
		line := fmt.Sprint("restore ", from, " -o json --data-dir ", n.Dir, " --node ", i+1)
		out, _ := brokertest.Tool{T: u.t, Program: n.Command[0]}.Succeed("", strings.Fields(line)...)
		var restored struct {
			ID string `json:"cluster_id"`
		}
		noError(u.t, json.Unmarshal([]byte(out), &restored))
		u.id = restored.ID
	}
	brokertest.StartAll(u.nodes...)
	return u
}

var bucketWrites atomic.Int64

// write produces values, and waits until only the bucket has the records below an offset.
func (u *bucketUser) write(localStart int64, values ...string) {
	client := u.nodes[0].Client(brokertest.FastRetries()...)
	for _, value := range values {
		// A record that is later than the previous one begins a segment.
		at := time.Now().Add(time.Duration(bucketWrites.Add(1)) * time.Second)
		brokertest.Produce(u.t, client, &kgo.Record{Topic: "t", Value: []byte(value), Timestamp: at})
	}
	awaitLocalStart(u.t, client, "t", localStart)
}

// upgrade starts the nodes again, with the present release and empty caches.
func (u *bucketUser) upgrade() {
	brokertest.StopAll(u.nodes...)
	for _, n := range u.nodes {
		n.Command[0] = binary.Path(u.t)
	}
	brokertest.StartAll(u.nodes...)
}

// awaitDeletions waits until the cluster has deleted the objects of all dropped segments.
func (u *bucketUser) awaitDeletions() {
	wait.ForNoError(u.t, "the deletion of the objects", func() error {
		out, _, _ := u.tool().Run("", "bucket", "status", "-o", "json")
		var status struct{ Deletions []any }
		err := json.Unmarshal([]byte(out), &status)
		return errorUnless(err == nil && status.Deletions != nil && len(status.Deletions) == 0, "%v: %s", err, out)
	})
}

func indexesIn(bucket string) []string {
	names, _ := filepath.Glob(filepath.Join(bucket, "*", "topics", "*", "*", "*", "index")) // the pattern is valid
	return names
}

// A trial and the real cluster come from one backup, while the original still runs.
func TestTwoRestoresOfOneBackupKeepEachOthersObjects(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes   int
		release string // release that makes the restores and their first uploads
	}{"one node": {1, ""}, "two nodes": {2, ""}, "restored by 0.4.0": {1, "0.4.0"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name == "one node" {
				effort.OnlyFull(t, "repeats the steps of two nodes")
			}
			program, bucket := binary.Path(t), t.TempDir()
			if c.release != "" {
				program = releaseBinary(t, c.release)
			}
			url := "file://" + bucket
			original := newBucketUser(t, program, bucket, c.nodes).create()
			original.tool().Must(0, "backup "+url, "referring")
			real := newBucketUser(t, program, bucket, c.nodes).restore(url)
			trial := newBucketUser(t, program, bucket, c.nodes).restore(url)
			real.write(4, "d", "e")
			before := indexesIn(bucket)
			trial.write(5, "x", "y", "z")
			if c.release != "" {
				real.upgrade()
				trial.upgrade()
			}

			dir := t.TempDir()
			real.tool().Must(0, "backup "+dir)
			real.tool().Must(0, "backup "+url)
			saved, _ := filepath.Glob(filepath.Join(bucket, real.id+"*", "backup")) // the pattern is valid
			trial.tool().Must(0, "backup "+url)
			trial.tool().Must(1, "backup "+dir, "use a new directory")

			trial.tool().Must(0, "topic trim t --before 3 --yes")
			trial.awaitDeletions()
			trial.tool().Must(0, "topic delete t --yes")
			trial.awaitDeletions()
			if after := indexesIn(bucket); !slices.Equal(after, before) {
				t.Fatalf("without the trial's segments the bucket had\n%q\nand has\n%q", before, after)
			}
			wantValues(t, original.nodes[0].Kafka, "t", "a b c")
			wantValues(t, real.nodes[0].Kafka, "t", "a b c d e")
			real.tool().Must(0, "bucket status --verify", "this cluster, which owns it")

			// The id does not decide between two backups, and the folder does.
			folder := filepath.Base(filepath.Dir(saved[0]))
			if real.id == trial.id {
				commands(t).Must(2, "backup verify "+url+" --cluster "+real.id, "several backups", folder)
			}
			wantValues(t, newBucketUser(t, binary.Path(t), bucket, c.nodes).restore(url + " --cluster " + folder).nodes[0].Kafka, "t", "a b c d e")
		})
	}
}

func TestTheBucketOfRelease0_4_0OpensWhole(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*brokertest.Node){"stop": (*brokertest.Node).Stop, "kill": func(n *brokertest.Node) { n.Kill() }} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bucket := t.TempDir()
			url := "file://" + bucket
			u := newBucketUser(t, releaseBinary(t, "0.4.0"), bucket, 1).create()
			id := regexp.MustCompile(`cluster +(\S+),`).FindStringSubmatch(u.tool().Must(0, "backup "+url, "referring"))[1]
			u.write(3, "d")
			end(u.nodes[0])
			commands(t).Must(0, "backup verify "+url, "is intact")
			wantValues(t, newBucketUser(t, binary.Path(t), bucket, 1).restore(url).nodes[0].Kafka, "t", "a b c")

			u.nodes[0].Command[0] = binary.Path(t)
			wantValues(t, u.nodes[0].StartAndAwait().Kafka, "t", "a b c d")
			u.write(4, "e")
			u.tool().Must(0, "backup "+url, "referring")
			wantValues(t, newBucketUser(t, binary.Path(t), bucket, 1).restore(url + " --cluster " + id + "/").nodes[0].Kafka, "t", "a b c d e")
			u.tool().Must(0, "topic trim t --before 3 --yes")
			u.awaitDeletions()
			if left := indexesIn(bucket); len(left) != 1 || !strings.HasPrefix(left[0], filepath.Join(bucket, id, "topics")) {
				t.Errorf("the bucket has %q, want one segment in the folder %s", left, id)
			}

			// The node has used nothing that is new, so it can go back.
			u.nodes[0].Stop()
			u.nodes[0].Command[0] = releaseBinary(t, "0.4.0")
			wantValues(t, u.nodes[0].StartAndAwait().Kafka, "t", "d e")
		})
	}
}

// The controller is one of the two nodes of 0.4.0, which would accept the change.
func TestTieringStaysOnWhileNodesOfRelease0_4_0Run(t *testing.T) {
	t.Parallel()
	u := newBucketUser(t, releaseBinary(t, "0.4.0"), t.TempDir(), 3).create()
	upgraded := u.nodes[2]
	brokertest.StopAll(upgraded)
	u.tool().Until(0, "topic create other -p 1 -r 1") // the other nodes have a controller
	upgraded.Command[0] = binary.Path(t)
	brokertest.StartAll(upgraded)
	client := upgraded.Client()
	for id := 1; id <= 3; id++ {
		wait.For(t, "the upgraded broker", func() bool {
			m, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client.Broker(id))
			return err == nil && len(m.Brokers) == 3
		})
	}
	const refusal = "can be turned off when all nodes of the cluster are upgraded"
	off := map[string]*string{"remote.storage.enable": new("false"), "remote.log.delete.on.disable": new("true")}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, admin.SettingsChange(admin.TopicResource("t"), off))
	response, err := request.RequestWith(t.Context(), client.Broker(3))
	noError(t, err)
	if r := response.Resources[0]; r.ErrorCode != kerr.InvalidConfig.Code || !strings.Contains(*r.ErrorMessage, refusal) {
		t.Fatalf("the upgraded broker responds with %+v", r)
	}
	for _, line := range []string{
		"topic alter t -c remote.storage.enable=false -c remote.log.delete.on.disable=true",
		"config set topic/t remote.log.delete.on.disable=true --delete remote.storage.enable",
	} {
		out, errs, exit := brokertest.Tool{T: t, Program: binary.Path(t)}.With("-b", u.nodes[0].Kafka).Run("", strings.Fields(line)...)
		if exit == 0 || !strings.Contains(errs, refusal) {
			t.Errorf("%s exits with %d: %s%s", line, exit, out, errs)
		}
	}
}
