package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// schemasOfAllTypes has subjects and bodies, each after its references.
var schemasOfAllTypes = [][2]string{
	{"events-value", schemaBody("PROTOBUF", eventsOfClass)},
	{"lines", schemaBody("PROTOBUF", linesOfClass)},
	{"batch", schemaBody("PROTOBUF", `syntax = "proto3"; import "lines";
		message Batch { message A {} map<string, Order> orders = 1; message B { map<int32, A> a = 1; message C {} } }`, "lines")},
	{"Money", schemaBody("AVRO", `{"type":"fixed","name":"Money","size":8}`)},
	{"prices", schemaBody("AVRO", `{"type":"record","name":"n.R","aliases":[".Old"],"fields":[{"name":"m","type":{"type":"map","values":"Money"}}]}`, "Money")},
	{"zip.json", schemaBody("JSON", `{"type": "integer", "maximum": 1e5}`)},
	{"address", schemaBody("JSON", `{"additionalProperties": {"$ref": "zip.json"}}`, "zip.json")},
}

func registerAllTypes(r brokertest.Registry) (stored []storedSchema) {
	for _, s := range schemasOfAllTypes {
		stored = append(stored, askForSchema(r, "POST /subjects/"+s[0]+"/versions", s[1]))
	}
	return stored
}

// checkAllTypes checks that each schema has kept its id, its GUID and its text.
func checkAllTypes(t *testing.T, r brokertest.Registry, stored []storedSchema) {
	t.Helper()
	for i, s := range schemasOfAllTypes {
		for _, request := range []string{"POST /subjects/" + s[0], "POST /subjects/" + s[0] + "/versions", "GET /subjects/" + s[0] + "/versions/latest"} {
			if got := askForSchema(r, request, s[1]); got != stored[i] {
				t.Errorf("%s gets %+v, and had %+v", request, got, stored[i])
			}
		}
	}
}

func TestSchemasOfRelease0_4_0(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*broker){"stop": (*broker).Stop, "kill": (*broker).Kill} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			old := brokertest.NewNode(t, releaseBinary(t, "0.4.0"), "--schemas", "--port", "0", "--data-dir", dir).StartAndAwait()
			stored := registerAllTypes(registryOf(old))
			descriptor := askForSchema(registryOf(old), "GET /subjects/batch/versions/1?format=serialized", "")
			brokertest.Produce(t, old.Client(kgo.AllowAutoTopicCreation()), nestedRecord("events", stored[0].ID, 1), nestedRecord("events", stored[0].ID, 2))
			files := t.TempDir()
			if err := os.Mkdir(filepath.Join(files, "billing"), 0o755); err != nil {
				t.Fatal(err)
			}
			testfile.Write(t, filepath.Join(files, "billing/code.json"), `{"type":"integer"}`)
			testfile.Write(t, filepath.Join(files, "billing/address.json"), `{"$ref":"code.json"}`)
			add := "schema add order " + testfile.Write(t, filepath.Join(files, "order.json"), `{"$ref":"billing/address.json"}`)
			brokertest.Tool{T: t, Program: old.Command[0]}.Must(0, add+" -b "+old.Kafka)
			end(old)

			b := startWithSchemas(t, dir)
			r, tool := registryOf(b), commands(t).With("-b", b.Kafka)
			checkAllTypes(t, r, stored)
			checkAllTypes(t, asJava(r), stored)
			tool.Expect(0, add, "unchanged")
			if got := askForSchema(r, "GET /subjects/batch/versions/1?format=serialized", ""); got != descriptor {
				t.Errorf("the descriptor is %+v, and was %+v", got, descriptor)
			}
			r.Want(200, "POST /subjects/batch/versions", schemaBody("PROTOBUF", descriptor.Schema, "lines"), `"version":1,`)
			for i, subject := range []string{"events-value", "lines"} {
				asJava(r).Want(200, "POST /subjects/"+subject, schemaBody("PROTOBUF", printedByJava(stored[i].Schema)), `"version":1,`)
			}
			// The way to a text with one reading gives a new id, and the old one keeps its records.
			r.Want(200, "DELETE /subjects/events-value", "")
			if s := askForSchema(asJava(r), "POST /subjects/events-value/versions", schemasOfAllTypes[0][1]); javaPosition(s.Schema, "Created") != 1 {
				t.Errorf("the new version is %+v", s)
			}
			tool.Expect(0, "consume events -e --decode", `{"id":"x"}`+"\n"+`{"reason":"x"}`)
		})
	}
}

// The leader of _schemas runs one release, and the node that forwards to it the other.
func TestSchemasInAClusterOfTwoReleases(t *testing.T) {
	effort.OnlyFull(t, "restarts the nodes of a cluster")
	t.Parallel()
	c := prepareThree(t)
	var nodes [3]brokertest.Registry
	for i, b := range c.Nodes {
		host, _, _ := strings.Cut(c.At.Clients[i], ":")
		address := brokertest.FreeAddresses(t, host)[0]
		b.Set("millrace.schemas.listener=" + address)
		b.Command[0] = releaseBinary(t, "0.4.0")
		nodes[i] = asJava(brokertest.Registry{T: t, URL: "http://" + address})
	}
	c.Start(0, 1, 2)
	admin := kadm.NewClient(c.Client())
	wait.ForNoError(t, "the registry", func() error { return nodes[0].Try(200, "PUT /config", `{"compatibility":"FULL"}`) })
	stored := registerAllTypes(nodes[0])
	for i, b := range c.Nodes {
		b.Stop()
		b.Command[0] = binary.Path(t)
		b.StartAndAwait()
		c.AwaitInSync(admin, schemas.Topic)
		path := fmt.Sprintf("POST /subjects/new%d/versions", i)
		added := askForSchema(nodes[i], path, schemasOfAllTypes[0][1])
		for _, r := range nodes {
			checkAllTypes(t, r, stored)
			if got := askForSchema(r, fmt.Sprint("GET /schemas/ids/", added.ID), ""); got.Schema != added.Schema {
				t.Errorf("%s serves %+v for %+v", r.URL, got, added)
			}
		}
	}
	brokertest.StopAll(c.Nodes...)
}
