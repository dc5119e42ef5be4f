//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// Indexes of the brokers in a pair.
const (
	other = iota // Kafka, or an older build
	millrace
)

// Settings of both brokers that differ from the defaults. Files are deleted within the run that has
// written them. The interval applies only if a step measures retention.
const (
	deleteDelay       = 100 * time.Millisecond
	retentionInterval = time.Second
)

// kafkaScript starts Apache Kafka from the jars that test/compat/setup.sh installs.
const kafkaScript = "bench/kafka.sh"

// startLimit is the longest wait for a broker to start or to stop.
const startLimit = 5 * time.Minute

// cluster is one or three brokers of one kind.
type cluster struct {
	name      string
	binary    string    // path of the binary of Millrace; "": Kafka
	idleSince time.Time // end of the last load
	warm      bool      // the cluster has had its first warm-up
	parent    string    // directory in which dir is made
	dir       string
	disks     []string // a directory for the data of each node; nil: the data are in dir
	settings  []string // further settings of each node
	nodes     []*brokerproc.Process
	addresses []string

	// A single broker has a further listener with TLS. So do the nodes of a secure cluster, which also
	// replicate over TLS.
	secure          bool
	secureAddresses []string
	trust           *tls.Config

	frequentRetention bool // retentionInterval applies

	tenants *tenants // nil before the first step with neighbours
}

func (c *cluster) isKafka() bool { return c.binary == "" }

// firstDisk returns a directory on the file system with the data of the first node.
func (c *cluster) firstDisk() string {
	if c.disks != nil {
		return c.disks[0]
	}
	return c.dir
}

// needBrokers selects the clusters of a step, and starts them if they do not run. Single brokers
// stay idle beside the other steps, so that Kafka needs no second warm-up.
func (s *session) needBrokers(ctx context.Context, st step) error {
	nodes := st.nodes
	if !st.needsVolume() {
		s.removeVolume()
	}
	if nodes > 0 {
		s.removeOwnClusters()
	}
	if nodes != 3 {
		s.stopBrokers(3)
	}
	var running bool
	if s.brokers, running = s.running[nodes]; running || nodes == 0 {
		return nil
	}
	s.brokers = s.newClusters(os.TempDir())
	s.running[nodes] = s.brokers
	return startAll(ctx, s.brokers, nodes)
}

// newClusters returns a cluster of each kind that will have its data below parent.
func (s *session) newClusters(parent string) (clusters [2]*cluster) {
	for kind := range clusters {
		clusters[kind] = &cluster{name: s.names()[kind], binary: s.binaries()[kind], parent: parent, frequentRetention: s.frequentRetention}
	}
	return clusters
}

func startAll(ctx context.Context, clusters [2]*cluster, nodes int) error {
	for _, c := range clusters {
		if err := c.start(ctx, nodes); err != nil {
			return fmt.Errorf("start %s: %w", c.name, err)
		}
	}
	return nil
}

// stopBrokers ends the clusters with the given number of nodes.
func (s *session) stopBrokers(nodes int) {
	stop(s.running[nodes])
	delete(s.running, nodes)
}

func stop(clusters [2]*cluster) {
	for _, c := range clusters {
		if c != nil {
			c.stop()
		}
	}
}

// stop ends the nodes, and removes their data.
func (c *cluster) stop() {
	if c.tenants != nil {
		c.tenants.close()
	}
	for _, node := range c.nodes {
		node.Kill()
	}
	c.nodes = nil
	_ = os.RemoveAll(c.dir) // it is in the directory for temporary files
}

// stopAll ends every process of the session.
func (s *session) stopAll() {
	if s.java != nil {
		s.java.stop()
		s.java = nil
	}
	s.removeVolume()
	s.removeOwnClusters()
	s.stopBrokers(1)
	s.stopBrokers(3)
}

func (c *cluster) start(ctx context.Context, nodes int) (err error) {
	if c.dir, err = os.MkdirTemp(c.parent, "millrace-bench-kafka-"); err != nil {
		return err
	}
	at, err := brokerproc.NewIsolatedCluster(nodes) // a host of one cluster vanishes while the other runs
	if err != nil {
		return err
	}
	c.addresses = at.Clients
	var tlsSettings []string
	if nodes == 1 || c.secure {
		if tlsSettings, err = c.prepareTLS(at); err != nil {
			return err
		}
	}
	for i := range nodes {
		dir := filepath.Join(c.dir, strconv.Itoa(i+1))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		data := filepath.Join(dir, "data")
		if c.disks != nil {
			data = filepath.Join(c.disks[i], filepath.Base(c.dir))
		}
		listeners := "PLAINTEXT://" + at.Clients[i]
		settings := slices.DeleteFunc(at.Settings(i), func(setting string) bool { return strings.HasPrefix(setting, "listeners=") })
		if tlsSettings != nil {
			listeners += ",SSL://" + c.secureAddresses[i]
			settings = append(settings, tlsSettings...)
		}
		settings = append(settings, fmt.Sprint("log.segment.delete.delay.ms=", deleteDelay.Milliseconds()))
		settings = append(settings, c.settings...)
		if c.frequentRetention {
			settings = append(settings, fmt.Sprint("log.retention.check.interval.ms=", retentionInterval.Milliseconds()),
				"log.initial.task.delay.ms=1000")
		}
		if !c.isKafka() {
			if nodes > 1 {
				listeners += ",CONTROLLER://" + at.Controllers[i]
			}
			settings = append(settings, "listeners="+listeners, "millrace.admin.listener=off") // three nodes cannot share its port
			command := append([]string{c.binary, "server", "--data-dir", data}, brokerproc.Options(settings...)...)
			c.nodes = append(c.nodes, brokerproc.Listening(dir, at.Clients[i], command...))
			continue
		}
		controllerProtocol := "PLAINTEXT"
		if c.secure {
			controllerProtocol = "SSL"
			settings = append(settings, "inter.broker.listener.name=SSL")
		}
		// The later of two settings applies, so the port of the script is not used.
		settings = slices.Concat([]string{kafkaScript, "start", dir, "1", "controller.quorum.voters=1@" + at.Controllers[0]}, settings, []string{
			"listeners=" + listeners + ",CONTROLLER://" + at.Controllers[i], "advertised.listeners=" + listeners,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:" + controllerProtocol, "replica.socket.receive.buffer.bytes=-1",
			"log.initial.task.delay.ms=1000", "log.dirs=" + data})
		node := brokerproc.Listening(dir, at.Clients[i], settings...)
		node.Env = append(os.Environ(), "CLUSTER_ID=bWlsbHJhY2UtYmVuY2ghIQ")
		c.nodes = append(c.nodes, node)
	}
	return c.startNodes(ctx, c.nodes...)
}

// startNodes starts some nodes, and waits until each node of the cluster knows all brokers.
func (c *cluster) startNodes(ctx context.Context, nodes ...*brokerproc.Process) error {
	if err := brokerproc.StartAll(ctx, startLimit, nodes...); err != nil {
		return err
	}
	for i, node := range c.nodes {
		err := node.Await(ctx, startLimit, func() bool {
			client, err := kgo.NewClient(kgo.SeedBrokers(c.addresses[i]))
			if err != nil {
				return false
			}
			defer client.Close()
			brokers, err := kadm.NewClient(client).ListBrokers(ctx)
			return err == nil && len(brokers) == len(c.nodes)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// prepareTLS chooses the addresses of the listeners with TLS, writes one certificate for all nodes,
// and returns the settings that use it.
func (c *cluster) prepareTLS(at brokerproc.Cluster) (settings []string, err error) {
	var hosts []string
	for _, address := range at.Clients {
		host, _, _ := net.SplitHostPort(address) // brokerproc has made the address
		hosts = append(hosts, host)
	}
	for range at.Clients { // on further hosts, where they cannot get a port that was chosen before
		hosts = append(hosts, brokerproc.IsolatedHost())
	}
	if c.secureAddresses, err = brokerproc.FreeAddresses(hosts[len(at.Clients):]...); err != nil {
		return nil, err
	}
	authority, err := certs.NewAuthority("authority", time.Now())
	if err != nil {
		return nil, err
	}
	key, err := authority.Issue(pkix.Name{CommonName: "node"}, hosts, time.Now())
	if err != nil {
		return nil, err
	}
	c.trust = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS13}
	c.trust.RootCAs.AppendCertsFromPEM(authority.Public())
	keystore, truststore := filepath.Join(c.dir, "node.pem"), filepath.Join(c.dir, "ca.pem")
	settings = []string{"ssl.keystore.type=PEM", "ssl.keystore.location=" + keystore}
	if c.secure {
		settings = append(settings, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:SSL",
			"ssl.truststore.type=PEM", "ssl.truststore.location="+truststore)
	}
	return settings, errors.Join(os.WriteFile(keystore, key, 0o600), os.WriteFile(truststore, authority.Public(), 0o600))
}

func (c *cluster) target() bench.Target {
	t := bench.Target{Name: c.name, Brokers: c.addresses}
	for _, node := range c.nodes {
		t.Pids = append(t.Pids, node.Cmd.Process.Pid)
	}
	return t
}

// run runs a workload, and returns an error if a request or the verification failed.
func (c *cluster) run(ctx context.Context, l load, setup bench.Setup) (*bench.Result, error) {
	setup.Target, l.spec.TopicConfigs = c.target(), c.topicConfigs(l)
	if l.secure {
		dialer := &tls.Dialer{Config: c.trust}
		setup.Target.Brokers, setup.Client = c.secureAddresses, []kgo.Opt{kgo.Dialer(dialer.DialContext)}
		setup.Connect = func(ctx context.Context, address string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		}
	}
	r, err := bench.Run(ctx, setup, l.spec)
	if err == nil && (!r.Verdict.Intact() || r.Errors > 0) {
		err = fmt.Errorf("%d requests failed; %v: %q", r.Errors, r.Verdict, r.Verdict.Examples)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.name, err)
	}
	return r, nil
}
