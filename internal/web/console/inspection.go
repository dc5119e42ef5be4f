package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/client"
)

// An inspection asks for all log directories and the settings of all topics. So a session keeps its
// result for longer than a picture.
const (
	inspectionAge      = 5 * time.Second
	inspectionPatience = 2 * time.Second
)

// inspection has the parts of the health that neither the metadata nor a report has.
type inspection struct {
	at      time.Time
	minISR  map[string]int
	failed  []string // log directories, as "PATH of broker ID"
	damaged []string // replicas, as "TOPIC/PARTITION on broker ID"
	unseen  []string
	cordons map[int32]cordons // by broker
}

// cordons has the log directories of a broker that get no new replicas.
type cordons struct {
	Dirs []string `json:"dirs"`
	All  bool     `json:"all"` // the broker has no other working directory
}

// inspect returns a recent inspection. The caller must not change it.
func (c *call) inspect(brokers []brokerCard, topics []topicState, mayDescribeCluster bool) *inspection {
	s := c.session
	s.mu.Lock()
	last := s.inspected
	s.mu.Unlock()
	if last != nil && time.Since(last.at) < inspectionAge {
		return last
	}
	var up []int32
	for _, b := range brokers {
		if b.State == brokerSilent { // it would delay the picture
			return &inspection{unseen: []string{"min.insync.replicas and damage on the disks"}}
		} else if b.State == brokerUp && mayDescribeCluster {
			up = append(up, b.ID)
		}
	}
	ctx, cancel := context.WithTimeout(c.ctx, inspectionPatience)
	defer cancel()
	found := &inspection{}
	for _, response := range c.cluster.AskForLogDirs(ctx, up) {
		found.addLogDirs(response, topics)
	}
	var partitions []client.PartitionState
	for _, t := range topics {
		partitions = append(partitions, t.partitions...)
	}
	least, unread, err := c.cluster.MinISR(ctx, partitions)
	if found.minISR = least; unread != nil || err != nil {
		found.unseen = append(found.unseen, "min.insync.replicas of topics whose settings could not be read")
	}
	if found.at = time.Now(); c.ctx.Err() == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.inspected = found
	}
	return found
}

// addLogDirs leaves out the topics that the user may not describe.
func (in *inspection) addLogDirs(response client.BrokerDirs, visible []topicState) {
	if response.Err != nil {
		in.unseen = append(in.unseen, fmt.Sprintf("damage on the disks of broker %d", response.Broker))
	}
	if paths, all := response.Cordons(); len(paths) > 0 {
		if in.cordons == nil {
			in.cordons = map[int32]cordons{}
		}
		in.cordons[response.Broker] = cordons{paths, all}
	}
	for _, d := range response.Dirs {
		if d.ErrorCode != 0 {
			in.failed = append(in.failed, fmt.Sprintf("%s of broker %d", d.Dir, response.Broker))
		}
		for _, t := range d.Topics {
			_, sees := slices.BinarySearchFunc(visible, t.Topic, func(t topicState, name string) int { return strings.Compare(t.name, name) })
			for _, p := range t.Partitions {
				if sees && !p.IsFuture && p.OffsetLag < 0 {
					in.damaged = append(in.damaged, fmt.Sprintf("%s/%d on broker %d", t.Topic, p.Partition, response.Broker))
				}
			}
		}
	}
}
