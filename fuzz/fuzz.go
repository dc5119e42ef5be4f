// Package fuzz holds the fuzz targets. Most of them pass invalid bytes to a decoder. Others run any
// sequence of operations on a log or on consumer groups. A target is a func that reports errors
// through T and never panics.
//
// The tests of this package contain the seeds. `go test -fuzz` searches for failing inputs.
// `millrace fuzz repro` runs a target again on one input:
//
//	found := fuzz.Find("BatchDecode").Run([]any{data})
package fuzz

import (
	"flag"
	"fmt"
	"reflect"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/fuzz/compare"
	"github.com/millrace/millrace/fuzz/model"
	"github.com/millrace/millrace/internal/base/invariant"
)

// T is the part of *testing.T that targets use.
type T interface {
	Helper()
	Fatal(args ...any) // does not return
	Fatalf(format string, args ...any)
}

// Target is a fuzz target.
type Target struct {
	Name  string // name of its test without the prefix Fuzz
	About string // the property that it checks for every input
	Names string // names of its arguments
	run   any    // func(t T, ...) with argument types that go test -fuzz supports; see IsLinked
}

// Targets lists all targets, sorted by name.
var Targets = []Target{
	{"BatchCheck", "checks a batch with a valid header and any content, for each codec; errors have Kafka's codes", "codec count flags block", BatchCheck},
	{"BatchDecode", "splits any bytes into batches, as a log reader does", "bytes", BatchDecode},
	{"BatchRecords", "reads any batch; the second reader and franz-go must accept it alike and return the same records", "input", compare.BatchRecords},
	{"BatchStreams", "compresses records in any framing and size, and damages the stream; the second reader must return the same records",
		"input", compare.BatchStreams},
	{"BrokerFrame", "sends two frames on one connection of a running broker; other connections must still be served", "first second", BrokerFrame},
	{"ClockFile", "starts a clock with any millrace-clock; retention must not count from a future time", "content", nil},
	{"ConfigListeners", "reads any value of listeners; without permission no listener may accept other machines", "listeners", ConfigListeners},
	{"ConfigProperties", "reads any text as server.properties; each error must name its place", "text", ConfigProperties},
	{"ConsumerProtocol", "upgrades a classic group whose member has any subscription and assignment; another codec must read the same topics and partitions",
		"subscription assignment", ConsumerProtocol},
	{"DamageTwin", "damages any file of a replica and repairs it later; each answer must be that of an intact twin, or an error",
		"script", model.DamageTwin},
	{"Directory", "builds a data directory with a script and crashes; the broker must serve what the second reader finds", "script", compare.Directory},
	{"DirectoryDamage", "changes fields in the files of a directory; the broker and the second reader must recover the same log",
		"input", compare.DirectoryDamage},
	{"EngineCleaner", "appends, compacts, kills and cuts the power; the log must give the table of all appended records", "operations", EngineCleaner},
	{"EngineFiles", "decodes any content of a small file of a log directory, such as a checkpoint or a snapshot", "kind content", EngineFiles},
	{"EngineLog", "runs operations, kills and power cuts on a log; synced batches must not be lost", "operations", EngineLog},
	{"Entries", "decodes any batch of the metadata log, any snapshot, any ballot and any millrace-refetch", "bytes", nil},
	{"Feed", "passes any bytes to a connection, in pieces of any size", "stream step", nil},
	{"FileValues", "decodes any index or small file; the values must be those of docs/format.md, and each byte in one field", "input", compare.FileValues},
	{"GroupRecord", "replays any record of __consumer_offsets; another codec must read the same values", "key value", GroupRecord},
	{"GroupRequests", "sends any sequence of requests to a group coordinator; a follower must have the same state, and each request one response",
		"key value requests", GroupRequests},
	{"IndexLookup", "looks up an offset in any index file; the result must equal that of a linear search", "entries base target size", IndexLookup},
	{"Iterator", "writes records and reads them back with each codec", "codec count data", Iterator},
	{"JAASLine", "parses any text as a JAAS line and as a JAAS file; written again, it must have the same options", "text", JAASLine},
	{"JKSStore", "reads any bytes as a Java keystore; it must have the same entries with and without its password", "store password", JKSStore},
	{"JoinRequest", "sends any request to join a cluster without a token; it must get no certificate", "request", JoinRequest},
	{"JoinToken", "parses any text as a join token; written again, it must be the same", "text", JoinToken},
	{"JournalCommits", "interleaves the writes, checkpoints and damage of the journal; acknowledged records must stay, or the loss be reported",
		"script", model.JournalCommits},
	{"JournalGroups", "reads any content of a journal file; each entry must lie inside it", "file", nil},
	{"JournalReplay", "starts a log with any entries in the journal; a second start must find the same", "entries", nil},
	{"KerberosFiles", "reads any bytes as a keytab and as a ticket cache", "content", nil},
	{"KerberosLogin", "sends any first message of GSSAPI, and any ticket under the right key; only the principal of such a ticket may pass",
		"message ticket authenticator", nil},
	{"KeyStore", "reads any bytes as a keystore and a truststore of any format; each key must have its certificate", "store password", KeyStore},
	{"KraftLog", "reads any bytes as Kafka's metadata log; after a crash they must give the same image", "batches", nil},
	{"KraftRecord", "decodes any record of Kafka's metadata log; written again, it must be the same", "record", nil},
	{"LegacyDecode", "reads any message sets of formats 0 and 1; the records must be the same as in a batch of format 2", "bytes", LegacyDecode},
	{"LegacyRecords", "reads any entry of format 0 or 1; the second reader must return the same records", "input", compare.LegacyRecords},
	{"LinkRequest", "decodes any request for cluster links; its change must be refused, or give a valid cluster image", "request", nil},
	{"LoginFrames", "sends two frames and a request for metadata without a login; that request must get no response", "first second", LoginFrames},
	{"LossFile", "reads any text as millrace-losses; each alarm must stay until its records are kept elsewhere", "text", LossFile},
	{"ManifestAndMergedFile", "reads any manifest and any merged file of a backup in a bucket", "manifest file", nil},
	{"ManifestFile", "reads any lines as millrace-segments; look-ups in a valid file must equal a linear search", "lines offset", ManifestFile},
	{"Messages", "decodes any message between voters; encoded again, it must be accepted", "body", nil},
	{"MetaRecord", "decodes any record of the metadata log, and applies it completely or not at all", "record", MetaRecord},
	{"MetaSnapshot", "decodes any snapshot of the cluster image; encoding it must give an equal snapshot", "snapshot", MetaSnapshot},
	{"NodeRequests", "decodes any request for a backup, for losses or for a report; an accepted one must be within its limits", "body", NodeRequests},
	{"OwnerFile", "checks a copy of a directory with any millrace-owner; it must be refused exactly if it shares files with that owner",
		"input", compare.OwnerFile},
	{"PeerFrame", "decodes any frame of the replication protocol; encoding it must give the same bytes", "frame", PeerFrame},
	{"PrincipalRules", "names any subject of a certificate by any rules; a last rule DEFAULT must change no name", "rules subject", PrincipalRules},
	{"Recompress", "stores a client's batch with another compression.type; the records must be the same", "codec count how block", Recompress},
	{"RemoteIndex", "decodes any index of a segment in a bucket; encoding it must give the same bytes", "index", RemoteIndex},
	{"RemotePart", "reads any bytes as a part of a segment in a bucket; a valid one must have a batch for each offset",
		"part end offset timestamp", RemotePart},
	{"RepairCommit", "reads any text as millrace-repair; it must install the staged files, and remove only those that it names", "text", RepairCommit},
	{"SASLMessages", "sends two messages to a SASL mechanism without the password; the login must fail", "mechanism first second", SASLMessages},
	{"SASLToken", "verifies any text as a signed token; it must be refused", "token", SASLToken},
	{"SchemaAvro", "parses any text as an Avro schema; its stored text must parse to itself, and it must read itself", "text", SchemaAvro},
	{"SchemaFraming", "decodes any key or value with any header for its schema; encoded again, it must name the same schema and give the same JSON",
		"data header", SchemaFraming},
	{"SchemaJSON", "parses any text as a JSON Schema; its stored text must parse to itself, and it must read itself", "text", SchemaJSON},
	{"SchemaProtobuf", "parses any .proto file or descriptor; its stored text must parse to itself, and it must read itself", "text", SchemaProtobuf},
	{"SchemaRecord", "decodes any record with any schema; encoded again, it must give the same JSON", "type schema payload", SchemaRecord},
	{"SchemaReplay", "replays any two records of _schemas; each version must be served, and stay deleted after its tombstones",
		"key value secondKey secondValue", SchemaReplay},
	{"SchemaRequests", "sends any requests to a schema registry; responses must be JSON, and compaction must change no id", "requests", SchemaRequests},
	{"ScrubState", "reads any line as millrace-check; written again, it must be the same", "line", nil},
	{"SegmentBatches", "starts a log from any bytes in its segments; the second reader must find the same batches", "input", compare.SegmentBatches},
	{"SegmentReads", "opens a segment on a full, cold or failing disk, with a damaged file; reads must equal a search in its batches",
		"input", compare.SegmentReads},
	{"SegmentRecover", "recovers a segment from any three files; the result is a log of valid batches, and a second recovery changes nothing",
		"log offsets times from fix", SegmentRecover},
	{"Settings", "sets any value of any setting; it must be refused with a message, or take effect and be described", "name text", Settings},
	{"ShareRecord", "replays any record of __share_group_state; the state must survive a snapshot, and a leader must finish its records",
		"key value", ShareRecord},
	{"StreamsGroup", "lets the threads of a streams group join, leave and fail; no task may run twice, and each must run in the end",
		"operations", StreamsGroup},
	{"StreamsTopology", "joins a streams group with any request; an accepted topology must survive a failover", "body", StreamsTopology},
	{"TelemetryPush", "decodes any metrics of a client with each codec; the limits must hold, and OpenTelemetry's decoder must find the same numbers",
		"codec metrics", TelemetryPush},
	{"TxnRecord", "replays any record of __transaction_state; another codec must read the same values, and each transaction must end", "key value", TxnRecord},
	{"ValidBatches", "compresses records in any valid way; produce, recompression, searches, compaction and log verify must agree with the second reader",
		"seed", ValidBatches},
	{"WireFrame", "decodes any frame from a client: header and body", "frame", WireFrame},
	{"WireRequest", "decodes any body for each API and version with limited memory; another codec must read the same values", "api version body", WireRequest},
	{"WireUUID", "parses any text as an id", "text", WireUUID},
	{"WriterDurability", "appends and flushes in each mode, and crashes between any two file operations; acknowledged records must stay",
		"script", model.WriterDurability},
	{"WriterRemovals", "compacts and applies retention at the edge of each limit; only records that a rule gives up may be missing",
		"script", model.WriterRemovals},
	{"WriterUploads", "uploads segments to a bucket; parts, index and reads must follow from the batches", "script", model.WriterUploads},
}

// Find returns the target with that name, with or without the prefix Fuzz, or nil.
func Find(name string) *Target {
	for i := range Targets {
		if t := &Targets[i]; t.Name == strings.TrimPrefix(name, "Fuzz") {
			return t
		}
	}
	return nil
}

// IsLinked reports whether this package can run the target. The others are tests of their own
// packages, and need a checkout.
func (t *Target) IsLinked() bool { return t.run != nil }

// Arguments returns the types of the arguments of a target. An input file is parsed with them.
func (t *Target) Arguments() []reflect.Type {
	f := reflect.TypeOf(t.run)
	types := make([]reflect.Type, 0, f.NumIn()-1)
	for i := 1; i < f.NumIn(); i++ {
		types = append(types, f.In(i))
	}
	return types
}

// finding is the panic value by which finder ends a target.
type finding struct{ text string }

// finder is the T of a target that runs without go test.
type finder struct{}

func (finder) Helper()                           {}
func (finder) Fatal(args ...any)                 { panic(finding{strings.TrimSuffix(fmt.Sprintln(args...), "\n")}) }
func (finder) Fatalf(format string, args ...any) { panic(finding{fmt.Sprintf(format, args...)}) }

// Run runs the target on one input, whose values have the types of Arguments. It returns the error
// that the target has found, or "".
func (t *Target) Run(input []any) (found string) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case finding:
			found = p.text
		default:
			found = fmt.Sprintf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	in := []reflect.Value{reflect.ValueOf(finder{})}
	for _, v := range input {
		in = append(in, reflect.ValueOf(v))
	}
	reflect.ValueOf(t.run).Call(in)
	return ""
}

func must(t T, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// budget limits the cost of an input. The returned func fails the target if it has used too much
// since the call. The limit for allocations is bytes plus 64 for each byte of input. If limitsTime
// is true, the thread may also use only 250 ms of CPU time, and 1 ms for each KiB of input.
func budget(t T, input, bytes int) (end func()) {
	t.Helper()
	runtime.LockOSThread()
	began, had := threadTime(), allocations()
	return func() {
		t.Helper()
		took, got := threadTime()-began, allocations()-had
		runtime.UnlockOSThread()
		most := 250*time.Millisecond + time.Duration(input>>10)*time.Millisecond
		if invariant.Enabled {
			most *= 10
		}
		if took > most && searches() {
			t.Fatalf("%v of CPU for an input of %d bytes, the limit is %v", took, input, most)
		}
		if got > uint64(bytes+64*input) {
			t.Fatalf("%d bytes allocated for an input of %d bytes, the limit is %d", got, input, bytes)
		}
	}
}

var searches = sync.OnceValue(func() bool { return limitsTime(flag.CommandLine) })

// limitsTime reports whether the process was started to search for inputs or to reproduce one. A
// plain go test only counts work, because CPU time depends on the machine and on its other
// programs.
func limitsTime(flags *flag.FlagSet) bool {
	limits := flags.Lookup("test.run") == nil // millrace fuzz repro
	flags.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "test.fuzz", "input":
			limits = true
		case "executions":
			limits = limits || f.Value.String() != "0"
		}
	})
	return limits
}

// hangLimit ends the wait for a broker that does not respond. It is far above what a busy machine
// needs.
const hangLimit = 90 * time.Second

func threadTime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now); err != nil {
		panic(err)
	}
	return time.Duration(now.Nano())
}

// allocations returns the number of bytes allocated so far. During a search, small objects in the
// caches of the processors are counted late.
func allocations() uint64 {
	// A plain test must not fail by chance, so it takes the exact number, which stops the world.
	if !searches() {
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return stats.TotalAlloc
	}
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}
