package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// ownCluster is a cluster of three child brokers. Broker i+1 has index i.
type ownCluster struct {
	dir   string // parent directory of all brokers
	nodes []*child
	keep  bool
}

// newOwnCluster starts three brokers and waits until they form a cluster. o.args are settings of the
// brokers. After an error the brokers are returned, too, and the caller has to stop them.
func newOwnCluster(ctx context.Context, o childOptions, keep bool) (*ownCluster, error) {
	dir, err := os.MkdirTemp(o.parent, "millrace-"+o.name+"-")
	if err != nil {
		return nil, err
	}
	d := &ownCluster{dir: dir, keep: keep}
	cluster, err := brokerproc.NewCluster(3)
	if err != nil {
		return d, err
	}
	for i := range cluster.Clients {
		own := filepath.Join(dir, fmt.Sprint("broker-", i+1))
		if err := os.Mkdir(own, 0o755); err != nil {
			return d, err
		}
		settings := append(cluster.Settings(i), "millrace.admin.listener=off", "default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.replication.factor=3", "offsets.topic.num.partitions=4")
		c, err := newChild(own, append([]string{"server"}, brokerproc.Options(append(settings, o.args...)...)...)...)
		if err != nil {
			return d, err
		}
		d.nodes = append(d.nodes, c)
	}
	for _, c := range d.nodes {
		if err := c.launch(o.cpus); err != nil {
			return d, err
		}
	}
	for _, c := range d.nodes {
		if err := c.await(ctx); err != nil {
			return d, err
		}
	}
	return d, nil
}

func (d *ownCluster) addresses(except int32) (list []string) {
	for i, c := range d.nodes {
		if int32(i+1) != except {
			list = append(list, c.Kafka)
		}
	}
	return list
}

// restart starts a broker that was killed, and waits until it is ready.
func (d *ownCluster) restart(ctx context.Context, id int32) error {
	c := d.nodes[id-1]
	if err := c.launch(nil); err != nil {
		return err
	}
	return c.await(ctx)
}

// explain adds the end of the log of each broker that has ended by itself.
func (d *ownCluster) explain(err error) error {
	for _, c := range d.nodes {
		err = c.Explain(err)
	}
	return err
}

// stopAndRemove stops all brokers at the same time, and removes their files. One after the other,
// the last ones could not move their leaderships.
func (d *ownCluster) stopAndRemove() error {
	errs := make([]error, len(d.nodes))
	var all sync.WaitGroup
	for i, c := range d.nodes {
		all.Go(func() { errs[i] = c.stop() })
	}
	all.Wait()
	return errors.Join(errors.Join(errs...), removeUnless(d.keep, d.dir))
}

// kill kills the brokers and removes their files.
func (d *ownCluster) kill() {
	for _, c := range d.nodes {
		c.Kill()
	}
	_ = os.RemoveAll(d.dir)
}
