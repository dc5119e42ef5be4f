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
	c.nodes[2] = newBroker(t)
	c.nodes[2].set(append(c.at.Settings(2), "millrace.admin.listener=off", "log.dirs="+lost+","+kept)...)
	c.start(0, 1, 2)
	client := c.client()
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
	c.nodes[2].stop()
	at := slices.IndexFunc(topics, func(topic string) bool { _, err := os.Stat(filepath.Join(kept, topic+"-0")); return err == nil })
	if _, err := os.Stat(filepath.Join(lost, "millrace-quorum")); err != nil || at < 0 {
		t.Fatalf("that was no test: the second disk has topic %d, the metadata log: %v", at, err)
	}
	if err := os.RemoveAll(lost); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.expect(topics[at], topics[at]+"1")
	if _, err := admin.DeleteTopics(bounded(t), topics[1-at]); err != nil { // its only replica is lost
		t.Fatal(err)
	}
	c.until(2, "healthy")
	c.nodes[0].Kill()
	c.topic(client, "later", 2, 3)
	c.expect("c", "c")
	c.expect("d", "d")
}

// The same holds if the other disk has no partition yet, and the metadata log had a disk of its own.
func TestTheMetadataDiskOfAnEmptyNodeIsReplaced(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	lost := t.TempDir()
	c.nodes[2].set("metadata.log.dir=" + lost)
	c.start(0, 1, 2)
	c.nodes[2].Kill()
	if err := os.RemoveAll(lost); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.until(2, "healthy")
	c.nodes[0].Kill()
	c.topic(c.client(), "later", 2, 3)
}
