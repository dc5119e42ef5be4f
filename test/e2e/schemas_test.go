package e2e

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

func registryOf(b *broker) brokertest.Registry {
	return brokertest.Registry{T: b.T, URL: "http://" + b.Schemas}
}

func startWithSchemas(t testing.TB, dir string) *broker {
	return newBroker(t, "--schemas", "--port", "0", "--data-dir", dir).StartAndAwait()
}

// Clients register schemas through all three nodes, while the leader of _schemas is killed again and
// again. Each acknowledged schema keeps its id, and no id has two schemas.
func TestSchemasKeepTheirIDsWhileLeadersAreKilled(t *testing.T) {
	t.Parallel()
	count, kills := effort.Pick(150, 1000), effort.Pick(2, 12)
	c := prepareThree(t)
	var nodes [3]brokertest.Registry
	for i, b := range c.Nodes {
		host, _, _ := strings.Cut(c.At.Clients[i], ":")
		address := brokertest.FreeAddresses(t, host)[0]
		b.Set("millrace.schemas.listener=" + address)
		nodes[i] = brokertest.Registry{T: t, URL: "http://" + address}
	}
	c.Start(0, 1, 2)
	admin := kadm.NewClient(c.Client())

	ids := make([]int, count)
	work := make(chan int, count)
	var acknowledged atomic.Int64
	var clients sync.WaitGroup
	finish := sync.OnceFunc(func() { close(work); clients.Wait() })
	defer finish()
	ctx := bounded(t)
	for client := range 6 {
		clients.Go(func() {
			for i := range work {
				name := fmt.Sprint("S", i)
				for attempt := client; ctx.Err() == nil; attempt++ {
					id, err := nodes[attempt%3].Register(name, name)
					if err != nil {
						continue
					}
					// Another node must know the id at once, or fail.
					if code, response, _ := nodes[(attempt+1)%3].Call(fmt.Sprint("GET /schemas/ids/", id), ""); code == schemas.SchemaNotFound {
						t.Errorf("%s has got the id %d: %s", name, id, response)
					}
					ids[i] = id
					acknowledged.Add(1)
					break
				}
			}
		})
	}
	leader := func() int { return int(c.AwaitInSync(admin, schemas.Topic)[0].Leader - 1) }
	nodes[0].Want(200, "PUT /config", `{"compatibility":"FULL"}`) // creates the topic
	for round := range kills {
		victim := c.Nodes[leader()]
		from := round * count / kills
		to := (round + 1) * count / kills
		for i := from; i < to; i++ {
			work <- i
			if i == (from+to)/2 { // the kill meets requests in progress
				wait.For(t, "the first schemas of a round", func() bool { return acknowledged.Load() > int64(from) })
			}
		}
		victim.Kill()
		wait.For(t, "the schemas of a round", func() bool { return acknowledged.Load() == int64(to) })
		victim.StartAndAwait()
	}
	finish()

	owners := map[int]int{}
	for i, id := range ids {
		if other, taken := owners[id]; taken {
			t.Fatalf("the schemas %d and %d have the id %d", other, i, id)
		}
		owners[id] = i
		nodes[i%3].Want(200, fmt.Sprint("GET /schemas/ids/", id), "", fmt.Sprintf(`\"S%d\"`, i))
		nodes[i%3].Want(200, fmt.Sprintf("GET /subjects/S%d/versions/latest", i), "", fmt.Sprintf(`"version":1,"id":%d,`, id))
	}
	brokertest.StopAll(c.Nodes...)
}

func TestSchemasMoveInWithTheirTopic(t *testing.T) {
	t.Parallel()
	old := start(t, t.TempDir(), 0)
	if old.Schemas != "" {
		t.Errorf("a server without --schemas listens at %s", old.Schemas)
	}
	client, compact := old.Client(), "compact"
	createTopic(t, kadm.NewClient(client), 1, 1, map[string]*string{"cleanup.policy": &compact}, schemas.Topic)
	brokertest.Produce(t, client, &kgo.Record{Topic: schemas.Topic, Key: []byte(`{"keytype":"SCHEMA","subject":"orders-value","version":3,"magic":1}`),
		Value: []byte(`{"subject":"orders-value","version":3,"id":100041,"schema":"\"int\"","deleted":false}`)})
	mirrored := filepath.Join(t.TempDir(), "d")
	kafka := filepath.Join(t.TempDir(), "d")
	imported := filepath.Join(t.TempDir(), "d")
	commands(t).Must(0, "log mirror --exit -b "+old.Kafka+" --data-dir "+mirrored)
	commands(t).Must(0, "log export "+kafka+" --data-dir "+mirrored)
	commands(t).Must(0, "log import "+kafka+" --data-dir "+imported)
	for _, dir := range []string{mirrored, imported} {
		b := startWithSchemas(t, dir)
		registryOf(b).Want(200, "POST /subjects/orders-value/versions", `{"schema":"\"int\""}`, `"version":3,"id":100041,`)
		registryOf(b).Want(200, "POST /subjects/orders-value/versions", `{"schema":"\"long\""}`, `"version":4,"id":100042,`)
		if got := b.Scrape("/metrics")["millrace_schemas_versions"]; got != 2 {
			t.Errorf("the metrics count %v versions", got)
		}
	}
}

func TestTheFlagForSchemas(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBroker(t, "--schemas", "--secure", "--port", "0", "--data-dir", dir).
		Set("listeners=SASL_SSL://127.0.0.1:0", "millrace.schemas.listener=127.0.0.1:0").StartAndAwait()
	user, err := os.ReadFile(filepath.Join(dir, "millrace-secure-users"))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Fields(string(user))
	r := brokertest.Registry{T: t, URL: "https://" + b.Schemas,
		Client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: certtest.Roots(t, dir, "millrace-secure-ca.pem")}}}}
	r.Want(401, "GET /subjects", "")
	r.Header = http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(lines[len(lines)-1]))}}
	r.Want(200, "POST /subjects/s/versions", brokertest.AvroBody("R"), `"id":1,`)

	unused := filepath.Join(t.TempDir(), "d")
	server := "server --schemas --data-dir " + unused + " -o listeners=PLAINTEXT://127.0.0.1:0 -o millrace.admin.listener=off -o millrace.schemas.listener="
	commands(t).Expect(1, server+b.Schemas, "of the schema registry is in use by process", "-o millrace.schemas.listener=HOST:PORT")
	commands(t).Expect(2, server+"off", "remove one of the two")
	if _, err := os.Stat(unused); err == nil {
		t.Error("a start that has failed leaves a data directory")
	}
}
