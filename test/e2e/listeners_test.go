package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/wait"
)

const backToTheFile = " -d listeners -d advertised.listeners -d listener.security.protocol.map"

// occupy listens at an address until the end of the test, or until release is called.
func occupy(t *testing.T, address string) (release func()) {
	t.Helper()
	l, err := tcpport.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	release = func() { _ = l.Close() }
	t.Cleanup(release)
	return release
}

// addressesFrom returns the addresses of the brokers that one of them tells its clients.
func addressesFrom(t *testing.T, seed string) (addresses []string) {
	t.Helper()
	client := brokertest.Connect(t, kgo.SeedBrokers(seed))
	defer client.Close()
	brokers, err := kadm.NewClient(client).ListBrokers(bounded(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range brokers {
		addresses = append(addresses, net.JoinHostPort(b.Host, fmt.Sprint(b.Port)))
	}
	return addresses
}

func TestChangedListenersOfASingleNode(t *testing.T) {
	t.Parallel()
	b := startAtFixedAddress(t, "millrace.admin.listener=127.0.0.1:0")
	free := brokertest.Addresses(t, 2).Clients
	inFile := b.Kafka
	moved := free[0]
	secure := free[1]
	a := certtest.NewAuthority(t)
	host, _, _ := net.SplitHostPort(secure)
	key := a.Keystore("node.pem", "node", host)
	at := func(address string) brokertest.Tool { return commands(t, "-b", address) }
	overTLS := commands(t, "-b", secure, "--tls-ca", a.File)

	at(inFile).Must(0, "config set broker/1 listeners+=SSL://"+secure+" listener.name.ssl.ssl.keystore.location="+key,
		"listeners PLAINTEXT://"+inFile+" -> PLAINTEXT://"+inFile+",SSL://"+secure)
	overTLS.Succeed("kept\n", "produce", "t")
	at(inFile).Must(0, "config set broker/1 listeners=PLAINTEXT://"+moved+",SSL://"+secure)

	// The next start does not need the port of its file.
	release := occupy(t, inFile)
	b.KillAndRestart()
	if b.Kafka != moved {
		t.Fatalf("the node serves at %s, want %s", b.Kafka, moved)
	}
	if log := b.Tail(100); !strings.Contains(log, "setting=listeners entry=PLAINTEXT://"+inFile) {
		t.Errorf("the log does not say that the entry of the file has no effect:\n%s", log)
	}
	overTLS.Must(0, "consume t -o 0 -n 1", "kept")

	// A wrong advertised address is corrected through the address of --brokers.
	at(moved).Must(0, "config set broker/1 advertised.listeners=PLAINTEXT://"+brokertest.Addresses(t, 1).Clients[0])
	at(moved).Must(0, "config set broker/1 -d advertised.listeners")

	saved, restored := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	at(moved).Must(0, "backup "+saved)
	commands(t).Must(0, "restore "+saved+" --data-dir "+restored, "left out  broker/1 listeners=PLAINTEXT://"+moved)
	other := start(t, restored, 0)
	at(other.Kafka).Must(0, "consume t -o 0 -n 1", "kept")
	if log := other.Tail(100); strings.Contains(log, "run time") {
		t.Errorf("the restored node has the old listeners:\n%s", log)
	}

	// The listener whose address is taken returns to that of the file, and the other one stays.
	b.Kill()
	release()
	occupy(t, moved)
	b.StartAndAwait()
	if log := b.Tail(100); b.Kafka != inFile || !strings.Contains(log, "not in force") || !strings.Contains(log, backToTheFile) {
		t.Fatalf("the node serves at %s, want %s and a reason:\n%s", b.Kafka, inFile, log)
	}
	overTLS.Must(0, "config get broker/1 listeners -o value", "PLAINTEXT://"+inFile+",SSL://"+secure)
	at(inFile).Must(3, "doctor", "changed listeners", "address already in use")
	at(inFile).Must(1, "config set broker/1 listeners-=SSL://"+secure, "would delete stored listeners that are not in force")
	if failed := b.Scrape("/metrics")["millrace_listener_change_failed"]; failed != 1 {
		t.Errorf("millrace_listener_change_failed is %v", failed)
	}

	// Without the key no listener of run time is left.
	overTLS.Must(0, "config set broker/1 listeners=SSL://"+secure)
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	b.Stop()
	commands(t).Must(0, "log export "+filepath.Join(t.TempDir(), "kafka")+" --dry-run --data-dir "+b.Dir, "listeners=SSL://"+secure+" was ignored")
	b.StartAndAwait()
	at(inFile).Must(3, "doctor", "changed listeners", key)
	at(inFile).Must(0, "config set broker/1"+backToTheFile)
	if failed := b.Scrape("/metrics")["millrace_listener_change_failed"]; failed != 0 {
		t.Errorf("after the return to the file millrace_listener_change_failed is %v", failed)
	}
}

func TestASecureServerGetsOnlySecureListeners(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBroker(t, "--secure", "--data-dir", dir).Set("listeners=SASL_SSL://127.0.0.1:0", "millrace.admin.listener=off").StartAndAwait()
	admin := commands(t, "-b", b.Kafka, "--command-config", filepath.Join(dir, "client.properties"))
	admin.Must(1, "config set broker/1 listeners+=PLAINTEXT://127.0.0.1:0", "a server with --secure allows only SASL_SSL")
	admin.Must(0, "config set broker/1 listeners+=MORE://127.0.0.1:0 listener.security.protocol.map+=MORE:SASL_SSL")
}

func TestChangedListenersOfACluster(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	c.Set("broker.session.timeout.ms=60000") // a busy machine fences no broker
	c.Start(0, 1, 2)
	client := c.Client(kgo.DefaultProduceTopic("t"))
	admin := kadm.NewClient(client)
	createTopic(t, admin, 3, 3, nil, "t")
	before := c.AwaitInSync(admin, "t")
	var producing sync.WaitGroup
	stop := make(chan struct{})
	end := sync.OnceFunc(func() { close(stop); producing.Wait() })
	defer end()
	producing.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			if err := client.ProduceSync(bounded(t), kgo.StringRecord("a")).FirstErr(); err != nil {
				t.Error(err)
				return
			}
		}
	})

	tool, free := commands(t, "-b", c.At.Clients[0]), brokertest.Addresses(t, 4).Clients
	added, moved := free[:3], free[3]
	allTell := func(want ...string) {
		t.Helper()
		for _, seed := range want {
			wait.ForNoError(t, "the addresses from "+seed, func() error {
				got := addressesFrom(t, seed)
				return errorUnless(slices.Equal(got, want), "it tells %v, want %v", got, want)
			})
		}
	}
	for i, address := range added {
		tool.Must(0, fmt.Sprintf("config set broker/%d listeners+=NEW://%s listener.security.protocol.map+=NEW:PLAINTEXT", i+1, address))
	}
	allTell(added...)
	third := "config set broker/3 listeners=PLAINTEXT://" + c.At.Clients[2] + ",NEW://" + moved
	tool.Must(1, third, "must keep CONTROLLER://"+c.At.Controllers[2])
	tool.Must(1, "config set broker/3 advertised.listeners=NEW://"+added[0], "is the address of broker 1")
	tool.Must(0, third+",CONTROLLER://"+c.At.Controllers[2])
	allTell(added[0], added[1], moved)
	end()
	if after := c.AwaitInSync(admin, "t"); !reflect.DeepEqual(after, before) {
		t.Errorf("the partitions were %+v, and are %+v", before, after)
	}
	overNew := brokertest.Connect(t, kgo.SeedBrokers(moved), kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	brokertest.Produce(t, overNew, &kgo.Record{Partition: 0}, &kgo.Record{Partition: 1}, &kgo.Record{Partition: 2})

	c.Nodes[2].KillAndRestart()
	allTell(added[0], added[1], moved)

	// A listener that cannot be opened is not registered.
	c.Nodes[2].Stop()
	occupy(t, moved)
	c.Nodes[2].StartAndAwait()
	allTell(c.At.Clients...)
	allTell(added[:2]...)

	// A broker that is down can only return to its file.
	c.Nodes[2].Stop()
	tool.Until(1, "config set broker/3 advertised.listeners=NEW://"+added[2], "broker 3 does not run")
	tool.Must(1, "config set broker/3 -d listeners", "Only broker 3 can check its listeners")
	tool.Must(0, "config set broker/3"+backToTheFile)
	c.Nodes[2].StartAndAwait()
	tool.Must(0, "config get broker/3 listeners -o json", `"source": "STATIC_BROKER_CONFIG"`)
}

func TestTheListenerBetweenBrokersDoesNotChange(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 2, 1)
	c.Start(0, 1, 2)
	tool, added := commands(t, "-b", c.At.Clients[1]), brokertest.Addresses(t, 1).Clients[0]
	tool.Must(1, "config set broker/1 advertised.listeners=PLAINTEXT://"+added, "the nodes of a cluster reach each other over the listener PLAINTEXT")
	tool.Must(1, "config set broker/1 listeners-=PLAINTEXT://"+c.At.Clients[0], "must keep PLAINTEXT://"+c.At.Clients[0])
	tool.Must(0, "config set broker/1 listeners+=NEW://"+added+" listener.security.protocol.map+=NEW:PLAINTEXT")
	if got := addressesFrom(t, added); !slices.Equal(got, []string{added}) {
		t.Errorf("the new listener tells %v", got)
	}
	client := c.Client(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	createTopic(t, kadm.NewClient(client), 2, 2, map[string]*string{"min.insync.replicas": new("2")}, "t")
	brokertest.Produce(t, client, &kgo.Record{Partition: 0}, &kgo.Record{Partition: 1})
}

// A client is not told a broker that lacks its listener, but the quorum still lists that broker.
func TestABrokerWithoutTheListenerIsNoController(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 2, 1, patientSessions)
	c.Start(0, 1, 2)
	added := brokertest.Addresses(t, 2).Clients
	old, partial := commands(t, "-b", c.At.Clients[0]), commands(t, "-b", added[0])
	old.Until(0, "topic create single -p 2 -r 1")
	old.Must(0, "config set broker/1 listeners+=NEW://"+added[0]+" listener.security.protocol.map+=NEW:PLAINTEXT")
	old.Must(0, "config set broker/2 listeners+=OTHER://"+added[1]+" listener.security.protocol.map+=OTHER:PLAINTEXT")
	const missing = "the listener to which this command is connected is missing on broker 2"
	for _, command := range []string{"cluster restart-check 2", "cluster decommission 2 --yes", "cluster disk list", "config get broker/2"} {
		partial.Must(1, command, missing, "add that listener to each broker")
	}
	partial.Must(3, "cluster health", "1 broker without the listener to which this command is connected (2)")
	partial.Must(3, "doctor --only cluster", missing)
	partial.Must(1, "config get broker/3", "node 3 has only the controller role")
	old.Must(1, "cluster disk cordon 3 /data", "node 3 has only the controller role")

	// Any broker takes the request to return to the file.
	partial.Must(0, "config set broker/2"+backToTheFile)
	old.Until(0, "config get broker/2 listeners -o json", `"source": "STATIC_BROKER_CONFIG"`)

	c.Nodes[1].Kill()
	partial.Until(1, "cluster disk list", "the list lacks node 2, which is down")
}

func TestListenersDoNotChangeBesideAnOlderRelease(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, releaseBinary(t, "0.3.0"), make([]string, 3))
	c.Start(0, 1, 2)
	for _, n := range c.Nodes[:2] {
		n.Stop()
		n.Command[0] = binary.Path(t)
		n.StartAndAwait()
	}
	tool, change := commands(t, "-b", c.At.Clients[0]), "config set broker/1 advertised.listeners=PLAINTEXT://"+c.At.Clients[0]
	tool.Must(1, change)
	c.Nodes[2].Stop()
	tool.Until(1, change, "when all nodes of the cluster are upgraded")
	c.Nodes[2].Command[0] = binary.Path(t)
	c.Nodes[2].StartAndAwait()
	tool.Until(0, change)
}
