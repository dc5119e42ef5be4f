package backup

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// With the saved value, the internal topics of a single node would be under min ISR for ever.
func TestMinISROfARestoredCluster(t *testing.T) {
	const setting = "min.insync.replicas"
	var records []meta.Record
	for i, name := range []string{meta.TransactionsTopic, "orders"} {
		id := wire.UUID{1, byte(i)}
		records = append(records, meta.TopicRecord{Name: name, ID: id},
			meta.PartitionRecord{TopicID: id, Partition: meta.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, Leader: 1}},
			meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: name}, Name: setting, Value: "2"})
	}
	saved, err := meta.Empty().Apply(records, 0)
	must(t, err)
	for alone, want := range map[bool]string{true: "1 2", false: "2 2"} {
		im, err := newShape(&manifest{image: saved}, alone).image()
		must(t, err)
		if got := im.TopicByName(meta.TransactionsTopic).Config[setting] + " " + im.TopicByName("orders").Config[setting]; got != want {
			t.Errorf("single node %v: %s, want %s", alone, got, want)
		}
	}
}

// The nodes 1 to 3 are controllers, and 4 to 7 are brokers.
func TestShapesOfAClusterWithSeparateControllers(t *testing.T) {
	id := wire.UUID{1}
	records := append(meta.CreateSeparate(), meta.TopicRecord{Name: "orders", ID: id},
		meta.PartitionRecord{TopicID: id, Partition: meta.Partition{Replicas: []int32{4, 7}, ISR: []int32{4, 7}, Leader: 4}})
	for node := int32(1); node <= 7; node++ {
		records = append(records, meta.NodeRecord{Node: meta.Node{ID: node, Raft: uint64(node), Host: "old", Port: 9093, Votes: node <= 3}})
		if node <= 3 {
			records = append(records, meta.ControllerRegistrationRecord{Controller: meta.Controller{ID: node, Incarnation: id, Level: meta.ControllerLevel}})
		} else {
			records = append(records, meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: node, Incarnation: id, InterBroker: "INNER",
				Endpoints: []meta.Endpoint{{Name: "INNER", Host: "old", Port: 9092}}, Defaults: map[string]string{"millrace.durability": "os"}}})
		}
	}
	saved, err := meta.Empty().Apply(records, 0)
	must(t, err)
	defaults, err := config.Load("", nil)
	must(t, err)
	m := &manifest{image: saved, Settings: nodeSettings{4: {"unclean.leader.election.enable": "true", "retention.ms": "5"}}}
	combined, ids := newShape(m, false), map[string]bool{}
	combined.combine()
	for want, s := range map[string]*shape{
		"[1 2 3 4 5 6 7] [1 2 3] brokers [4 5 6 7] replicas [4 7] separate true": newShape(m, false),
		"[4 5 6 7] [4 5 6] brokers [4 5 6 7] replicas [4 7] separate false":      combined,
		"[1] [1] brokers [] replicas [1] separate false":                         newShape(m, true),
	} {
		im, err := s.image()
		must(t, err)
		var brokers []int32
		im.EachBroker(func(b *meta.Broker) bool {
			brokers = append(brokers, b.ID)
			if b.InterBroker != "" || b.Defaults != nil {
				t.Errorf("%s: a registration has parts of the old one: %s", want, b)
			}
			return true
		})
		got := fmt.Sprint(s.nodes, s.voters, " brokers ", brokers, " replicas ", im.TopicByID(id).Partitions[0].Replicas, " separate ", im.CreatedSeparate())
		ids[im.ClusterID()] = true
		if got != want || im.ControllerCount() != 0 {
			t.Errorf("%s with %d controllers, want %s", got, im.ControllerCount(), want)
		}
		// The controllers had not permitted unclean elections.
		if _, kept, err := s.keepRecords(im, defaults); err != nil || fmt.Sprint(kept.Topics) != "map[retention.ms:5]" {
			t.Errorf("%s: the topics get %v, %v", want, kept.Topics, err)
		}
	}
	if len(ids) != 3 {
		t.Errorf("nodes of different shapes could form a cluster: %v", ids)
	}
}
