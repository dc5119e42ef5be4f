package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// The disk with the metadata log is replaced. The node keeps the partitions of its other disk, also of
// a topic whose name was used before, and votes again.
func TestTheDiskWithTheMetadataLogIsReplaced(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	lost, kept := t.TempDir(), t.TempDir()
	c.Nodes[2] = newBroker(t)
	c.Nodes[2].Set(append(c.At.Settings(2), "millrace.admin.listener=off", "log.dirs="+lost+","+kept)...)
	c.Start(0, 1, 2)
	client := c.Client()
	admin := kadm.NewClient(client)
	topics := []string{"a", "b"}
	for round := range 2 {
		if round > 0 {
			if r, err := admin.DeleteTopics(bounded(t), topics...); err != nil || r.Error() != nil {
				t.Fatal(err, r.Error())
			}
		}
		for _, topic := range topics {
			c.topic(client, topic, 3)
			c.configure(admin, topic, 0, "min.insync.replicas", "1")
			c.write(topic, fmt.Sprint(topic, round))
		}
	}
	for _, topic := range []string{"c", "d"} {
		c.topic(client, topic, 3, 1, 2)
		c.write(topic, topic)
	}
	c.Nodes[2].Stop()
	at := slices.IndexFunc(topics, func(topic string) bool { _, err := os.Stat(filepath.Join(kept, topic+"-0")); return err == nil })
	if _, err := os.Stat(filepath.Join(lost, "millrace-quorum")); err != nil || at < 0 {
		t.Fatalf("that was no test: the second disk has topic %d, the metadata log: %v", at, err)
	}
	if err := os.RemoveAll(lost); err != nil {
		t.Fatal(err)
	}
	c.Start(2)
	c.expect(topics[at], topics[at]+"1")
	if _, err := admin.DeleteTopics(bounded(t), topics[1-at]); err != nil { // its only replica is lost
		t.Fatal(err)
	}
	c.until(2, "healthy")
	c.Nodes[0].Kill()
	c.topic(client, "later", 2, 3)
	c.expect("c", "c")
	c.expect("d", "d")
}

// The same holds if the other disk has no partition yet, and the metadata log had a disk of its own.
func TestTheMetadataDiskOfAnEmptyNodeIsReplaced(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	lost := t.TempDir()
	c.Nodes[2].Set("metadata.log.dir=" + lost)
	c.Start(0, 1, 2)
	c.Nodes[2].Kill()
	if err := os.RemoveAll(lost); err != nil {
		t.Fatal(err)
	}
	c.Start(2)
	c.until(2, "healthy")
	c.Nodes[0].Kill()
	c.topic(c.Client(), "later", 2, 3)
}
