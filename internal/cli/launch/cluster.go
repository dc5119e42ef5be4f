package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// Cluster is a cluster of three child brokers. Broker i+1 has index i.
type Cluster struct {
	dir   string // parent directory of all brokers
	Nodes []*Broker
	keep  bool
}

// StartCluster starts three brokers and waits until they form a cluster. o.args are settings of the
// brokers. After an error the brokers are returned, too, and the caller has to stop them.
func StartCluster(ctx context.Context, o Options, keep bool) (*Cluster, error) {
	dir, err := os.MkdirTemp(o.Parent, "millrace-"+o.Name+"-")
	if err != nil {
		return nil, err
	}
	d := &Cluster{dir: dir, keep: keep}
	cluster, err := brokerproc.NewCluster(3)
	if err != nil {
		return d, err
	}
	for i := range cluster.Clients {
		own := filepath.Join(dir, fmt.Sprint("broker-", i+1))
		if err := os.Mkdir(own, 0o755); err != nil {
			return d, err
		}
		settings := append(cluster.Settings(i), "millrace.admin.listener=off", "default.replication.factor=3",
			"min.insync.replicas=2", "offsets.topic.replication.factor=3", "offsets.topic.num.partitions=4")
		c, err := newBroker(own, append([]string{"server"}, brokerproc.Options(append(settings, o.Args...)...)...)...)
		if err != nil {
			return d, err
		}
		d.Nodes = append(d.Nodes, c)
	}
	for _, c := range d.Nodes {
		if err := c.startOn(o.CPUs); err != nil {
			return d, err
		}
	}
	for _, c := range d.Nodes {
		if err := c.await(ctx); err != nil {
			return d, err
		}
	}
	return d, nil
}

// Addresses returns the client addresses of all brokers but the one with the id except.
func (d *Cluster) Addresses(except int32) (list []string) {
	for i, c := range d.Nodes {
		if int32(i+1) != except {
			list = append(list, c.Kafka)
		}
	}
	return list
}

// Restart starts a broker that was killed, and waits until it is ready.
func (d *Cluster) Restart(ctx context.Context, id int32) error {
	c := d.Nodes[id-1]
	if err := c.startOn(nil); err != nil {
		return err
	}
	return c.await(ctx)
}

// Explain adds the end of the log of each broker that has ended by itself.
func (d *Cluster) Explain(err error) error {
	for _, c := range d.Nodes {
		err = c.Explain(err)
	}
	return err
}

// StopAndRemove stops all brokers at the same time, and removes their files. One after the other,
// the last ones could not move their leaderships.
func (d *Cluster) StopAndRemove() error {
	errs := make([]error, len(d.Nodes))
	var all sync.WaitGroup
	for i, c := range d.Nodes {
		all.Go(func() { errs[i] = c.Shutdown() })
	}
	all.Wait()
	return errors.Join(errors.Join(errs...), removeUnless(d.keep, d.dir))
}

// KillAndRemove kills the brokers and removes their files.
func (d *Cluster) KillAndRemove() {
	for _, c := range d.Nodes {
		c.Kill()
	}
	_ = os.RemoveAll(d.dir)
}
