//go:build compat

package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

const schemaFiles = "clients/schemas/files"

// schemaJob is one record for the programs in clients/schemas, whose README has the fields.
type schemaJob struct {
	Topic   string          `json:"topic"`
	Type    string          `json:"type"`
	Message string          `json:"message"`
	Mode    string          `json:"mode"`
	Value   json.RawMessage `json:"value"`
	file    string
}

const protobufOrder = `{"id":"9007199254740993","customer":{"name":"Zoë"},"items":["tea","茶"],"state":"PAID","placed":"2026-01-31T19:30:00.123Z",
	"counts":{"tea":2},"note":"","token":"AP8="}`

var schemaSamples = []schemaJob{
	{Type: "AVRO", file: "order.avsc", Value: []byte(
		`{"id":7,"customer":{"name":"Zoë"},"state":"PAID","items":["tea","茶"],"note":"soon","placed":"2026-01-31T19:30:00.123Z","price":-12.75}`)},
	{Type: "JSON", file: "order.json", Value: []byte(`{"id":7,"customer":{"name":"Zoë"},"items":["tea","茶"]}`)},
	{Type: "PROTOBUF", file: "shop/order.proto", Message: "shop.Order", Value: []byte(protobufOrder)},
	{Type: "PROTOBUF", file: "shop/order.proto", Message: "shop.Refund", Value: []byte(`{"order":` + protobufOrder + `}`)},
	{Type: "PROTOBUF", file: "shop/order.proto", Message: "shop.Refund.Reason", Value: []byte(`{"text":"cold"}`)},
	{Type: "PROTOBUF", file: "shop/order.proto", Message: "shop.Order.Line", Value: []byte(`{"item":"tea"}`)},
}

// serializers has the broker of a test with its registry.
type serializers struct {
	t           *testing.T
	broker      *server
	tool        brokertest.Tool
	descriptors string // the path of the compiled .proto files
}

func startSerializers(t *testing.T) serializers {
	s := startWithRegistry(t)
	resolver := protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{schemaFiles}})
	files, err := (&protocompile.Compiler{Resolver: resolver}).Compile(t.Context(), "google/protobuf/timestamp.proto", "shop/customer.proto", "shop/order.proto")
	if err != nil {
		t.Fatal(err)
	}
	var set descriptorpb.FileDescriptorSet
	for _, f := range files {
		set.File = append(set.File, protodesc.ToFileDescriptorProto(f))
	}
	compiled, err := proto.Marshal(&set)
	if err != nil {
		t.Fatal(err)
	}
	tool := brokertest.Tool{T: t, Program: millrace}.With("-b", s.Kafka)
	tool.Succeed("", "schema", "add", "shop.Customer", schemaFiles+"/customer.avsc")
	return serializers{t, s, tool, testfile.Temp(t, "descriptors", string(compiled))}
}

func startWithRegistry(t *testing.T) *server {
	return startMillrace(t, t.TempDir(), "millrace.durability=os", "group.initial.rebalance.delay.ms=0", "millrace.schemas.listener=127.0.0.1:0")
}

// jobs returns a job for each sample and mode. It creates their topics, and registers the files for
// the modes that need it.
func (s serializers) jobs(writer string, samples []schemaJob, modes ...string) (all []schemaJob) {
	var topics []string
	for _, mode := range modes {
		for _, j := range samples {
			j.Mode, j.Topic = mode, fmt.Sprintf("%s.%s.%s.%s", writer, mode, j.Type, j.Message)
			all, topics = append(all, j), append(topics, j.Topic)
			if mode == "lookup" || mode == "latest" {
				s.register(j)
			}
		}
	}
	cl := brokertest.Connect(s.t, kgo.SeedBrokers(s.broker.Kafka))
	if created, err := kadm.NewClient(cl).CreateTopics(s.t.Context(), 1, 1, nil, topics...); err != nil || created.Error() != nil {
		s.t.Fatal(err, created.Error())
	}
	return all
}

// register adds the file of a job to its subject, and returns its GUID.
func (s serializers) register(j schemaJob) string {
	args := []string{"schema", "add", j.Topic + "-value", filepath.Join(schemaFiles, j.file), "-o", "json"}
	if j.Type == "AVRO" {
		args = append(args, "-r", "shop.Customer=shop.Customer")
	}
	var added struct{ GUID string }
	if out, _ := s.tool.Succeed("", args...); json.Unmarshal([]byte(out), &added) != nil {
		s.t.Fatalf("schema add has printed %s", out)
	}
	return added.GUID
}

// drive lets a program write or read, and compares what it has read.
func (s serializers) drive(name string, program []string, command string, jobs []schemaJob) {
	input, err := json.Marshal(jobs)
	if err != nil {
		s.t.Fatal(err)
	}
	var output bytes.Buffer
	run(s.t, limit, bytes.NewReader(input), &output, append(program, command, s.broker.Kafka, "http://"+s.broker.Schemas, schemaFiles, s.descriptors)...)
	results := json.NewDecoder(&output)
	for _, j := range jobs {
		var result struct {
			Value json.RawMessage
			Error string
		}
		if err := results.Decode(&result); err != nil || result.Error != "" {
			s.t.Errorf("%s cannot %s %s: %v %s", name, command, j.Topic, err, result.Error)
		} else if command == "read" {
			s.compare(name, j, result.Value)
		}
	}
	if command == "write" && s.t.Failed() {
		s.t.FailNow() // the readers would wait
	}
}

func (s serializers) compare(reader string, j schemaJob, text []byte) {
	var got, want any
	if err := json.Unmarshal(text, &got); err != nil || json.Unmarshal(j.Value, &want) != nil || !cmp.Equal(got, want) {
		s.t.Errorf("%s reads %s as %s\n%s", reader, j.Topic, text, cmp.Diff(want, got))
	}
}

// produce writes with millrace produce.
func (s serializers) produce(jobs []schemaJob) {
	for _, j := range jobs {
		var line bytes.Buffer
		if err := json.Compact(&line, j.Value); err != nil {
			s.t.Fatal(err)
		}
		choice := "latest"
		if j.Mode == "guid" {
			choice = s.register(j)
		}
		s.tool.Succeed(line.String(), "produce", j.Topic, "--schema", choice, "--message", j.Message)
	}
}

// consume reads with millrace consume.
func (s serializers) consume(jobs []schemaJob) {
	args := []string{"consume", "--decode", "-e", "-f", `%t %v\n`}
	for _, j := range jobs {
		args = append(args, j.Topic)
	}
	out, notes := s.tool.Succeed("", args...)
	if notes != "" {
		s.t.Errorf("millrace consume: %s", notes)
	}
	values := map[string]string{}
	for line := range strings.Lines(out) {
		topic, value, _ := strings.Cut(line, " ")
		values[topic] = value
	}
	for _, j := range jobs {
		s.compare("millrace consume", j, []byte(values[j.Topic]))
	}
}

// installed returns a path in the directory of setup.sh.
func installed(t *testing.T, path string) string {
	cache, err := os.UserCacheDir()
	path = filepath.Join(cache, "millrace-compat", path)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Fatalf("%v: run test/compat/setup.sh schemas first, or make compat", err)
	}
	return path
}

func pythonSerializers(t *testing.T) []string {
	return []string{installed(t, "clients-python/bin/python3"), "clients/schemas/with_serializers.py"}
}

// The quick share of TestSerializersReadEachOther.
func TestSerializersOfPython(t *testing.T) {
	t.Parallel()
	s, python := startSerializers(t), pythonSerializers(t)
	theirs, ours := s.jobs("python", schemaSamples[:3], "auto"), s.jobs("millrace", schemaSamples[:3], "latest")
	s.drive("python", python, "write", theirs)
	s.produce(ours)
	s.drive("python", python, "read", append(ours, theirs...))
	s.consume(theirs)
}

func TestSerializersReadEachOther(t *testing.T) {
	t.Parallel()
	// Node looks for its packages beside the script.
	script := testfile.Temp(t, "serializers.mjs", testfile.Read(t, "clients/schemas/serializers.mjs"))
	if err := os.Symlink(installed(t, "serializers-node/node_modules"), filepath.Join(filepath.Dir(script), "node_modules")); err != nil {
		t.Fatal(err)
	}
	programs := map[string][]string{
		"python":             pythonSerializers(t),
		"javascript":         {"node", script},
		"confluent-kafka-go": {installed(t, "clients-go/serializers"), "confluent-kafka-go"},
		"franz-go":           {installed(t, "clients-go/serializers"), "franz-go"},
	}
	s := startSerializers(t)
	all := s.jobs("millrace", schemaSamples, "latest", "guid")
	s.produce(all)
	for name, program := range programs {
		jobs := s.jobs(name, schemaSamples, "auto", "normalize", "guid", "lookup", "latest")
		if name == "python" {
			// With use.latest.version it looks for the message only at the top level of the file.
			jobs = slices.DeleteFunc(jobs, func(j schemaJob) bool { return j.Mode == "latest" && strings.Count(j.Message, ".") > 1 })
		}
		s.drive(name, program, "write", jobs)
		all = append(all, jobs...)
	}
	s.consume(all)
	for name, program := range programs {
		// JavaScript gives a message behind a map another position than the other clients do. They read
		// its records if it has registered the schema itself.
		s.drive(name, program, "read", slices.DeleteFunc(slices.Clone(all), func(j schemaJob) bool {
			return j.Message == "shop.Order.Line" && strings.HasPrefix(j.Topic, "javascript.") != (name == "javascript") &&
				(name == "javascript" || j.Mode == "lookup" || j.Mode == "latest")
		}))
	}
	// Text from a file, text that Go has printed, and descriptors are all the same schema.
	s.tool.Expect(0, "schema get shop/customer.proto -o json", `"version": 1,`)
}
