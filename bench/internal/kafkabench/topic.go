//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
)

// administer calls do with a client of the cluster.
func (c *cluster) administer(do func(*kadm.Client) error) error {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(c.addresses...))
	if err != nil {
		return err
	}
	defer admin.Close()
	if err := do(admin); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}

// createTopic creates a topic for a workload in each cluster. remove deletes them.
func createTopic(ctx context.Context, l load, clusters ...*cluster) (name string, remove func() error, err error) {
	name = fmt.Sprint("steady-", time.Now().UnixNano())
	inEach := func(do func(*cluster, *kadm.Client) error) (err error) {
		for _, c := range clusters {
			err = errors.Join(err, c.administer(func(admin *kadm.Client) error { return do(c, admin) }))
		}
		return err
	}
	remove = func() error {
		return inEach(func(_ *cluster, admin *kadm.Client) error {
			_, err := admin.DeleteTopic(ctx, name)
			return err
		})
	}
	return name, remove, inEach(func(c *cluster, admin *kadm.Client) error {
		configs := map[string]*string{}
		for key, value := range c.topicConfigs(l) {
			configs[key] = &value
		}
		_, err := admin.CreateTopic(ctx, int32(l.spec.Partitions), int16(len(c.nodes)), configs, name)
		return err
	})
}

// topicConfigs returns the settings of the topic of a workload.
func (c *cluster) topicConfigs(l load) map[string]string {
	configs := map[string]string{}
	maps.Copy(configs, l.spec.TopicConfigs)
	switch {
	case l.durability == "fsync" && c.isKafka():
		configs["flush.messages"] = "1"
	case l.durability != "" && l.durability != "fsync" && !c.isKafka():
		configs["millrace.durability"] = l.durability
	}
	return configs
}

// deletedEverywhere reports whether each partition of a topic has lost its first records.
func (c *cluster) deletedEverywhere(ctx context.Context, topic string) (deleted bool, err error) {
	err = c.administer(func(admin *kadm.Client) error {
		starts, err := admin.ListStartOffsets(ctx, topic)
		deleted = len(starts[topic]) > 0
		starts.Each(func(start kadm.ListedOffset) { deleted = deleted && start.Offset > 0 })
		return err
	})
	return deleted, err
}

// partitionDirectories returns the pattern of a topic's directories on all nodes.
func (c *cluster) partitionDirectories(topic string) string {
	return filepath.Join(c.dir, "*", "data", topic+"-*")
}

// awaitNoDirectories waits until the directories of a deleted topic are gone.
func (c *cluster) awaitNoDirectories(ctx context.Context, topic string) error {
	for {
		left, err := filepath.Glob(c.partitionDirectories(topic))
		if len(left) == 0 {
			return err
		}
		if err := clock.Sleep(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("%s has not deleted %s: %w", c.name, left[0], err)
		}
	}
}
