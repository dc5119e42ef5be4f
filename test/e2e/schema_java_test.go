package e2e

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

// These tests send the requests of Confluent's Java serializers and of Connect's converters, which no
// public Maven repository has.

const (
	created   = "message Created { string id = 1; } "
	cancelled = "message Cancelled { string reason = 1; } "
	// eventsFile is a user's file, and eventsOfClass the text that Java prints for its class.
	eventsFile    = `syntax = "proto3"; message Order { map<string, string> labels = 1; ` + created + cancelled + "}"
	eventsOfClass = `syntax = "proto3"; message Order { repeated .Order.LabelsEntry labels = 1; ` +
		`message LabelsEntry { option map_entry = true; string key = 1; string value = 2; } ` + created + cancelled + "}"

	linesOfClass = `syntax = "proto3"; message Order { repeated .Order.Line lines = 1; repeated .Order.LabelsEntry labels = 2; ` +
		`message Line { string item = 1; } message LabelsEntry { option map_entry = true; string key = 1; string value = 2; } }`
)

func asJava(r brokertest.Registry) brokertest.Registry {
	r.Header = http.Header{"User-Agent": {"Java/17.0.15"}}
	return r
}

// schemaBody returns the body of a request. A reference is a name, and version 1 of that subject.
func schemaBody(kind, text string, references ...string) string {
	list := []schemas.Reference{}
	for _, name := range references {
		list = append(list, schemas.Reference{Name: name, Subject: name, Version: 1})
	}
	body, _ := json.Marshal(map[string]any{"schemaType": kind, "schema": text, "references": list})
	return string(body)
}

type storedSchema struct {
	ID, Version  int
	GUID, Schema string
}

func askForSchema(r brokertest.Registry, request, body string) (s storedSchema) {
	r.T.Helper()
	code, response, err := r.Call(request, body)
	if err != nil || code != http.StatusOK || json.Unmarshal([]byte(response), &s) != nil {
		r.T.Fatalf("%s %s: %s, %v", request, body, response, err)
	}
	return s
}

var nestedMessage = regexp.MustCompile(`message (\w+) \{[^{}]*\}`)

// javaPosition counts as Java does in a file with one message: only the nested ones that it declares.
func javaPosition(text, name string) int {
	return slices.IndexFunc(nestedMessage.FindAllStringSubmatch(text, -1), func(m []string) bool { return m[1] == name })
}

// printedByJava returns a file with one message as Java prints it: the nested messages come last.
func printedByJava(text string) string {
	text = regexp.MustCompile(`//.*`).ReplaceAllString(text, "")
	return strings.TrimSuffix(strings.TrimSpace(nestedMessage.ReplaceAllString(text, "")), "}") + strings.Join(nestedMessage.FindAllString(text, -1), "\n") + "}"
}

func nestedRecord(topic string, id, position int) *kgo.Record {
	return &kgo.Record{Topic: topic, Value: append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), 4, 0, byte(2*position), 0x0a, 1, 'x')}
}

func TestEachClientReadsTheNestedMessageThatWasWritten(t *testing.T) {
	t.Parallel()
	b := startWithSchemas(t, t.TempDir())
	r := registryOf(b)
	tool := commands(t).With("-b", b.Kafka)
	client := b.Client(kgo.AllowAutoTopicCreation())
	askForSchema(r, "POST /subjects/file/versions", schemaBody("PROTOBUF", eventsFile))
	descriptor := askForSchema(r, "GET /subjects/file/versions/1?format=serialized", "").Schema
	javascript := r
	javascript.Header = http.Header{"Confluent-Client-Version": {"javascript/1.10.1"}}
	for topic, w := range map[string]struct {
		registry      brokertest.Registry
		query, schema string
		created       int // the position that the writer computes from its own schema
	}{
		"class":      {asJava(r), "", eventsOfClass, 1},
		"normalized": {asJava(r), "?normalize=true", eventsOfClass, 0},
		"text":       {asJava(r), "", eventsFile, 0},
		"go":         {r, "", eventsFile, 1},
		"python":     {r, "?normalize=true", descriptor, 1},
		"javascript": {javascript, "", descriptor, 0},
	} {
		s := askForSchema(w.registry, "POST /subjects/"+topic+"-value/versions"+w.query, schemaBody("PROTOBUF", w.schema))
		served := askForSchema(asJava(r), fmt.Sprint("GET /schemas/ids/", s.ID), "").Schema
		if javaPosition(served, "Created") != w.created || javaPosition(served, "Cancelled") != w.created+1 || strings.Contains(served, "map_entry") {
			t.Errorf("%s writes Created at %d, and Java and protoc get\n%s", topic, w.created, served)
		}
		brokertest.Produce(t, client, nestedRecord(topic, s.ID, w.created), nestedRecord(topic, s.ID, w.created+1))
		tool.Expect(0, "consume -e --decode "+topic, `{"id":"x"}`+"\n"+`{"reason":"x"}`)
	}
	// A look-up must not return an id under which the records of this client are other messages.
	asJava(r).Want(schemas.SchemaNotFound, "POST /subjects/class-value?normalize=true", schemaBody("PROTOBUF", eventsOfClass), "other positions")
	asJava(r).Want(200, "POST /subjects/class-value/versions?normalize=true", schemaBody("PROTOBUF", eventsOfClass), `"version":2,`)
	asJava(r).Want(200, "POST /subjects/class-value", schemaBody("PROTOBUF", eventsOfClass), `"version":1,`)
}

// A pipeline adds a file, and Java with normalize.schemas=true looks it up with other positions.
func TestLookUpJudgesThePositionsOfTheRecordsOfItsSubject(t *testing.T) {
	t.Parallel()
	r := registryOf(startWithSchemas(t, t.TempDir()))
	const start = `syntax = "proto3"; package shop; message Order { message First {} map<string, string> labels = 1; ` +
		`message Created { message Line {} Line line = 1; } `
	const asEvent, asField = start + "}", start + "Created created = 2; }"
	for _, c := range []struct {
		subject, text string
		want          int
	}{
		{"orders-value", asEvent, schemas.SchemaNotFound},
		{"orders-key", asField, 200},
		{"shop%2Forder.proto", asEvent, 200},
		{"shop.Order", asEvent, 200},
		{"my-orders-shop.Order.First", asEvent, 200},
		{"other.Order", asEvent, schemas.SchemaNotFound},
		{"shop.Order.Created", asField, schemas.SchemaNotFound},
		{"my-orders-shop.Order.Created.Line", asField, schemas.SchemaNotFound},
	} {
		r.Want(200, "POST /subjects/"+c.subject+"/versions", schemaBody("PROTOBUF", c.text))
		asJava(r).Want(c.want, "POST /subjects/"+c.subject+"?normalize=true", schemaBody("PROTOBUF", c.text))
	}
}

// Connect's converters look up the text of each id, to learn its version.
func TestServedTextsAreFoundAfterJavaHasPrintedThem(t *testing.T) {
	t.Parallel()
	r := registryOf(startWithSchemas(t, t.TempDir()))
	for i, text := range []string{linesOfClass, eventsOfClass, strings.Replace(eventsFile, cancelled, "map<int32, bool> more = 2; "+cancelled, 1)} {
		path := fmt.Sprint("POST /subjects/s", i)
		s := askForSchema(r, path+"/versions", schemaBody("PROTOBUF", text))
		for _, client := range []brokertest.Registry{asJava(r), r} {
			client.Want(200, path+"?deleted=true", schemaBody("PROTOBUF", printedByJava(s.Schema)), fmt.Sprintf(`"version":1,"id":%d,`, s.ID))
		}
	}
	for kind, texts := range map[string][2]string{
		"JSON": {`{"maximum":1e10,"multipleOf":0.0000001,"minimum":-0}`, `{"maximum":1E+10,"multipleOf":1E-7,"minimum":0}`},
		"AVRO": {`{"type":"fixed","name":"n.F","size":1,"aliases":[".Old"]}`, `{"type":"fixed","name":"F","namespace":"n","size":1,"aliases":["Old"]}`},
	} {
		r.Want(200, "POST /subjects/"+kind+"/versions", schemaBody(kind, texts[0]))
		asJava(r).Want(200, "POST /subjects/"+kind, schemaBody(kind, texts[1]), `"version":1,`)
	}
}

func TestOldJavaClientsGetOnlyTheFieldsThatTheyKnow(t *testing.T) {
	t.Parallel()
	b := newBroker(t, "--schemas", "--port", "0", "--data-dir", t.TempDir()).Set("millrace.schemas.old.clients=true").StartAndAwait()
	r := asJava(registryOf(b))
	r.Want(200, "PUT /config", `{"normalize":true}`)
	const avro = `{"schema":"\"int\"","version":0,"id":-1,"metadata":{"properties":{"a":"b"}}}`
	for _, c := range [][3]string{
		{"POST /subjects/s/versions", avro, "id"},
		{"POST /subjects/s?deleted=true", avro, "id schema subject version"},
		{"GET /subjects/s/versions/latest", "", "id schema subject version"},
		{"GET /schemas/ids/1?fetchMaxId=true", "", "maxId schema"},
		{"POST /subjects/j/versions", schemaBody("JSON", "{}"), "id"},
		{"GET /schemas/ids/2", "", "schema schemaType"},
		{"GET /config", "", "compatibilityLevel"},
		{"POST /compatibility/subjects/s/versions/latest", avro, "is_compatible"},
	} {
		var fields map[string]any
		_, response, err := r.Call(c[0], c[1])
		if err != nil || json.Unmarshal([]byte(response), &fields) != nil || strings.Join(slices.Sorted(maps.Keys(fields)), " ") != c[2] {
			t.Errorf("%s gets %s, %v; want the fields %s", c[0], response, err, c[2])
		}
	}
	r.Want(200, "GET /schemas?subjectPrefix=s", "", `[{"subject":"s","version":1,"id":1,"schema":"\"int\""}]`)
	r.Header.Set("Confluent-Accept-Unknown-Properties", "true")
	r.Want(200, "GET /schemas/ids/1", "", `"guid":`, `"metadata":`)
	commands(t).Expect(0, "schema get s -o json -b "+b.Kafka, `"guid":`)
}

func TestSchemasOfDebeziumNeedValidateNewSchemasFalse(t *testing.T) {
	t.Parallel()
	r := registryOf(startWithSchemas(t, t.TempDir()))
	lenient := registryOf(newBroker(t, "--schemas", "--port", "0", "--data-dir", t.TempDir()).Set("millrace.schemas.validate.new.schemas=false").StartAndAwait())
	row := func(namespace, fields string) string {
		return schemaBody("AVRO", `{"type":"record","name":"Value","namespace":"`+namespace+`","fields":[`+fields+`]}`)
	}
	const column = `{"name":"note","type":"string","default":null}`
	for i, body := range []string{row("my-db.shop.orders", ""), row("shop", column), schemaBody("PROTOBUF", "package my-db.shop;\nmessage Value {}")} {
		subject := fmt.Sprint("s", i)
		r.Want(schemas.InvalidSchema, "POST /subjects/"+subject+"/versions", body, "validateNewSchemas", "/config/"+subject)
		r.Want(200, "PUT /config/"+subject, `{"validateNewSchemas":false}`, `{"validateNewSchemas":false}`)
		r.Want(200, "PUT /config/"+subject, `{"compatibility":"BACKWARD"}`)
		r.Want(200, "GET /config/"+subject, "", `"validateNewSchemas":false`)
		r.Want(200, "POST /compatibility/subjects/"+subject+"/versions", body, `"is_compatible":true`)
		r.Want(200, "POST /subjects/"+subject+"/versions", body)
		lenient.Want(200, "POST /subjects/"+subject+"/versions", body)
	}
	r.Want(200, "POST /subjects/s0/versions", row("my-db.shop.orders", column), `"version":2,`)
	lenient.Want(200, "PUT /config", `{"validateNewSchemas":true}`)
	lenient.Want(schemas.InvalidSchema, "POST /subjects/s0/versions", row("my-db.shop.orders", column))
}

func TestRoutesForMetadata(t *testing.T) {
	t.Parallel()
	r := registryOf(startWithSchemas(t, t.TempDir()))
	for i, major := range []int{1, 1, 2} {
		r.Want(200, "POST /subjects/s/versions", fmt.Sprintf(`{"schema":"\"int\"","metadata":{"properties":{"major":"%d","i":"%d"}}}`, major, i))
	}
	r.Want(200, "GET /subjects/s/metadata?key=major&value=1", "", `"version":2,`)
	r.Want(200, "DELETE /subjects/s/versions/1", "")
	r.Want(schemas.SchemaNotFound, "GET /subjects/s/metadata?key=major&value=1&key=i&value=0", "")
	r.Want(200, "GET /subjects/s/metadata?key=major&value=1&key=i&value=0&deleted=true", "", `"version":1,`)
	r.Want(schemas.SubjectNotFound, "GET /subjects/other/metadata", "")
	r.Want(schemas.BadRequest, "GET /subjects/s/metadata?key=major", "")
	for path, want := range map[string]string{"id": `"kafka-cluster":"[\w-]{22}"`, "version": `^\{"version":"\d+\.\d+\.\d+","commitId":"`, "deployment": "attributes"} {
		if _, response, err := r.Call("GET /v1/metadata/"+path, ""); err != nil || !regexp.MustCompile(want).MatchString(response) {
			t.Errorf("%s is %s, %v", path, response, err)
		}
	}
}
