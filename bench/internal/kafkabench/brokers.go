//go:build linux

package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// Indexes of the brokers in a pair.
const (
	other = iota // Kafka, or an older build
	millrace
)

// Settings of both brokers that differ from the defaults. Files are deleted within the run that has
// written them.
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
	binary    string // path of the binary of Millrace; "": Kafka
	started   time.Time
	warm      bool   // the cluster has had its first warm-up
	parent    string // directory in which dir is made
	dir       string
	nodes     []*brokerproc.Process
	addresses []string
	// the listener with TLS of a single broker, and the configuration that trusts it
	secureAddress string
	trust         *tls.Config

	defaultRetention bool // retentionInterval does not apply

	tenants *tenants // nil before the first step of the suite neighbours
}

func (c *cluster) isKafka() bool { return c.binary == "" }

// needBrokers selects the clusters with the given number of nodes, and starts them if they do not
// run. Single brokers stay idle beside the steps of three, so that Kafka needs no second warm-up.
func (s *session) needBrokers(ctx context.Context, nodes int) error {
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
		clusters[kind] = &cluster{name: s.names()[kind], binary: s.binaries()[kind], parent: parent}
		// With thousands of partitions, a retention check in each second would be a further neighbour.
		clusters[kind].defaultRetention = s.suite == neighboursSuite
	}
	return clusters
}

func startAll(ctx context.Context, clusters [2]*cluster, nodes int) error {
	for _, c := range clusters {
		if err := c.start(ctx, nodes); err != nil {
			return fmt.Errorf("start %s: %w", c.name, err)
		}
		c.started = time.Now()
	}
	return nil
}

// stopBrokers ends the clusters with the given number of nodes.
func (s *session) stopBrokers(nodes int) {
	stop(s.running[nodes])
	delete(s.running, nodes)
}

// stop ends the nodes of the clusters, and removes their data.
func stop(clusters [2]*cluster) {
	for _, c := range clusters {
		if c == nil {
			continue
		}
		if c.tenants != nil {
			c.tenants.close()
		}
		for _, node := range c.nodes {
			node.Kill()
		}
		_ = os.RemoveAll(c.dir) // it is in the directory for temporary files
	}
}

// stopAll ends every process of the session.
func (s *session) stopAll() {
	if s.java != nil {
		s.java.stop()
		s.java = nil
	}
	s.removeVolume()
	s.stopBrokers(1)
	s.stopBrokers(3)
}

func (c *cluster) start(ctx context.Context, nodes int) (err error) {
	if c.dir, err = os.MkdirTemp(c.parent, "millrace-bench-kafka-"); err != nil {
		return err
	}
	at, err := brokerproc.NewCluster(nodes)
	if err != nil {
		return err
	}
	c.addresses = at.Clients
	for i := range nodes {
		dir := filepath.Join(c.dir, strconv.Itoa(i+1))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		listeners := "PLAINTEXT://" + at.Clients[i]
		settings := at.Settings(i)
		if nodes == 1 {
			if err := c.makeCertificate(filepath.Join(dir, "node.pem")); err != nil {
				return err
			}
			listeners += ",SSL://" + c.secureAddress
			settings = append(settings[:1], "ssl.keystore.type=PEM", "ssl.keystore.location="+filepath.Join(dir, "node.pem"))
		}
		settings = append(settings, fmt.Sprint("log.segment.delete.delay.ms=", deleteDelay.Milliseconds()))
		if !c.defaultRetention {
			settings = append(settings, fmt.Sprint("log.retention.check.interval.ms=", retentionInterval.Milliseconds()))
		}
		if !c.isKafka() {
			if nodes == 1 {
				settings = append(settings, "listeners="+listeners)
			}
			settings = append(settings, "millrace.admin.listener=off") // three nodes cannot share its port
			command := append([]string{c.binary, "server", "--data-dir", filepath.Join(dir, "data")}, brokerproc.Options(settings...)...)
			c.nodes = append(c.nodes, brokerproc.Listening(dir, at.Clients[i], command...))
			continue
		}
		// The later of two settings applies, so the port of the script is not used.
		settings = slices.Concat([]string{kafkaScript, "start", dir, "1", "controller.quorum.voters=1@" + at.Controllers[0]}, settings, []string{
			"listeners=" + listeners + ",CONTROLLER://" + at.Controllers[i], "advertised.listeners=" + listeners,
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL", "replica.socket.receive.buffer.bytes=-1",
			"log.initial.task.delay.ms=1000"})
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

// makeCertificate chooses the address of the listener with TLS, and writes a key and a certificate
// for it.
func (c *cluster) makeCertificate(path string) error {
	free, err := brokerproc.FreeAddresses("127.0.0.1")
	if err != nil {
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "broker"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(48 * time.Hour)}
	certificate, errCertificate := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, errKey := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(errCertificate, errKey); err != nil {
		return err
	}
	public := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	c.secureAddress, c.trust = free[0], &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS13}
	c.trust.RootCAs.AppendCertsFromPEM(public)
	return os.WriteFile(path, append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), public...), 0o600)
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
		setup.Target.Brokers, setup.Client = []string{c.secureAddress}, []kgo.Opt{kgo.Dialer(dialer.DialContext)}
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
