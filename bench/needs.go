package bench

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/internal/base/text"
)

// Needs is an estimate of what a workload needs at least.
type Needs struct {
	Connections int64 `json:"connections"`  // connections from the generator to one broker
	Memory      int64 `json:"memory_bytes"` // memory of the generator
	// Disk is the size of one replica of all records. Records without a rate and records that
	// retention deletes are not counted.
	Disk int64 `json:"disk_bytes"`
	// Note says why the generator has to compress each batch during the run, if it has to.
	Note string `json:"-"`
}

// Bytes of memory, from the sizes of the buffers and the structures.
const (
	rawConsumerMemory = 70 << 10
	rawProducerMemory = 20 << 10
	kgoClientMemory   = 1 << 20 // most of this memory is the client's histograms
	ledgerMemory      = 48      // ledger of one producer in one partition; the sender and each group have one
	trackerMemory     = 300
)

// Needs estimates what one shard of the workload needs. The Spec must be valid.
func (s Spec) Needs(shard Shard) (Needs, error) {
	s = s.WithDefaults()
	w, err := newWorkload(s, 0)
	if err != nil {
		return Needs{}, err
	}
	size, plan := w.sizes.Mean(), s.planPreparation(w, shard)
	topics, shards := float64(s.topics()), float64(max(1, shard.Count))
	producers, consumers := topics*float64(s.Producers)/shards, topics*float64(s.Groups)*float64(s.Consumers)/shards
	connections, memory := producers+consumers, producers*rawProducerMemory+consumers*rawConsumerMemory
	if s.Mode == "kgo" { // a client has another connection for metadata
		connections, memory = 2*connections, connections*kgoClientMemory
	}
	memory += topics * float64(s.Partitions) * (float64(s.Producers)*float64(s.Groups+1)*ledgerMemory + float64(s.Groups)*trackerMemory)
	disk := float64(s.Backlog)
	if s.TopicConfigs["retention.bytes"] == "" && s.TopicConfigs["retention.ms"] == "" {
		disk += s.Rate * size * (s.Warmup + s.Duration).Seconds()
	}
	compressed := 1.0
	switch {
	case s.Codec == "none":
	case s.Data == "" && s.PayloadFile == "":
		compressed = s.Entropy
	default:
		compressed = 1.0 / 20 // hardly any text compresses better
	}
	whole := func(v float64) int64 { return int64(min(v+0.5, 1<<62)) }
	return Needs{whole(connections + float64(s.Idle)/shards), whole(memory + plan.bytes*compressed), whole(disk * compressed), plan.note()}, nil
}

// Check returns an error that names each limit which the needs exceed. replicas is the number of
// replicas on the file system of the room, which is 0 if the brokers run on other machines.
func (n Needs) Check(room host.Room, replicas int) error {
	var why []string
	switch connections := text.Thousands(n.Connections); {
	case room.Files > 0 && n.Connections > room.Files:
		why = append(why, fmt.Sprintf("it needs %s connections, and this process may open %s files (ulimit -n)", connections, text.Thousands(room.Files)))
	case room.Ports > 0 && n.Connections > room.Ports:
		why = append(why, fmt.Sprintf("it needs %s connections to a broker, and there are %s local ports (net.ipv4.ip_local_port_range)",
			connections, text.Thousands(room.Ports)))
	}
	if room.Memory > 0 && n.Memory > room.Memory {
		why = append(why, fmt.Sprintf("the generator needs %s of memory, and there are %s", text.Size(n.Memory), text.Size(room.Memory)))
	}
	if disk := int64(min(float64(n.Disk)*float64(replicas), 1<<62)); room.Disk > 0 && disk > room.Disk {
		why = append(why, fmt.Sprintf("its records need %s of disk, and %s are free", text.Size(disk), text.Size(room.Disk)))
	}
	if len(why) == 0 {
		return nil
	}
	return fmt.Errorf("this machine cannot hold the workload: %s", strings.Join(why, "; "))
}
