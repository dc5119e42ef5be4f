// Package deps checks the structure of this module: which folder may import which other folder, and
// which packages may use clocks, random numbers and goroutines. It has only tests.
package deps

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/millrace/millrace/"

// rule says which other folders the packages in a folder may import. It also applies to the folders
// below that have no rule of their own. Imports go from higher layers to lower ones, never up or
// sideways. All packages may import layer 0.
type rule struct {
	layer   int
	folder  string
	imports string // separated by spaces; "*" stands for all lower layers
}

// commandImports is the rule of a family of commands. It names no other family.
const commandImports = "* bench internal/cli internal/cli/connect internal/cli/bucketflags internal/cli/launch internal/cli/benchrun"

var packages = []rule{
	{9, "test/e2e", ""},                 // tests of the real binary over TCP
	{9, "test/compat", ""},              // the real binary with clients of other projects
	{9, "test/chaos", ""},               // three nodes and clients of other projects, under faults
	{9, "test/crash", ""},               // kills of the real binary
	{9, "test/audit", ""},               // each API on a large node, beside bystanders
	{9, "test/howto", ""},               // the commands of docs/how-to
	{9, "test/losses", ""},              // lost records in replicas, backups, links and mirrors
	{9, "test/elections", ""},           // the controller in histories of crashes and disk faults
	{9, "test/dist", ""},                // packages and images, installed and run
	{9, "examples", ""},                 // programs for users to copy
	{9, "internal/testing/mutants", ""}, // removes checks from the code and expects a test to fail
	// Targets for every decoder; `millrace fuzz repro` runs them.
	{7, "fuzz", "* internal/client/schemareg"},
	{7, "internal/tools/sim", "*"},
	{7, "internal/testing/logtest", "*"},
	{9, "cmd/millrace", "*"},
	{8, "internal/cli/accesscmd", commandImports},
	{8, "internal/cli/backupcmd", commandImports},
	{8, "internal/cli/benchcmd", commandImports},
	{8, "internal/cli/bucketcmd", commandImports},
	{8, "internal/cli/clustercmd", commandImports},
	{8, "internal/cli/configcmd", commandImports},
	{8, "internal/cli/democmd", commandImports},
	{8, "internal/cli/devcmd", commandImports},
	{8, "internal/cli/doctorcmd", commandImports},
	{8, "internal/cli/groupcmd", commandImports},
	{8, "internal/cli/kafkacmd", commandImports},
	{8, "internal/cli/linkcmd", commandImports},
	{8, "internal/cli/logcmd", commandImports},
	{8, "internal/cli/recordcmd", commandImports},
	{8, "internal/cli/schemacmd", commandImports},
	{8, "internal/cli/servercmd", commandImports},
	{8, "internal/cli/telemetrycmd", commandImports},
	{8, "internal/cli/topcmd", commandImports},
	{8, "internal/cli/topiccmd", commandImports},
	{8, "internal/cli/txncmd", commandImports},
	{8, "internal/cli/benchrun", "bench internal/cli internal/client"},
	{8, "internal/cli/launch", "bench internal/cli"},
	{8, "internal/cli/bucketflags", "internal/cli internal/storage/objstore"},
	{8, "internal/cli/connect", "internal/cli internal/client internal/client/schemareg internal/client/stall meta internal/security/acl"},
	{8, "internal/cli", "internal/client internal/ops/problem"},
	{7, "internal/web/console", "broker internal/ops internal/client internal/client/schemareg internal/web internal/node/observe"},
	{7, "internal/ops", "internal/node/linkapi internal/node/lossapi internal/ops/problem internal/client internal/cluster/balance internal/node/observe meta"},
	{7, "internal/tools/takeover", "quorum engine meta"},
	{7, "internal/ops/problem", "internal/client"},
	{7, "internal/client", "internal/client/stall internal/node/observe meta"},
	{7, "internal/client/readrange", "internal/client internal/client/stall"},
	{7, "internal/client/membership", "internal/client internal/client/stall"},
	{7, "internal/client/delivery", "internal/client/stall"},
	{7, "internal/client/stall", ""},
	{0, "internal/client/leave", ""}, // also for bench
	{7, "internal/client/schemafile", "internal/client/schemareg internal/schemas/jsontree"},
	{7, "internal/client/schemareg", "internal/client internal/schemas/format internal/schemas/types"},
	{7, "internal/client/kafkatools", "internal/client"},
	{7, "internal/admin", "broker group internal/node/observe internal/node/telemetry internal/web"},
	{7, "internal/tools/backup", "internal/security/identity internal/tools/migrate internal/schemas internal/storage/objstore internal/storage/remote internal/node/backupapi quorum engine segment share txn meta"},
	{7, "internal/tools/inventory", "internal/tools/backup internal/storage/objstore internal/storage/remote meta"},
	{7, "internal/tools/migrate", "broker quorum engine segment meta internal/storage/inspect internal/storage/kraft internal/storage/logtable"},
	{7, "kafkatest", "broker"}, // brokers in the tests of other modules
	{6, "broker", "*"},
	{5, "internal/web/schemaapi", "internal/web internal/schemas internal/schemas/format internal/security/acl internal/node/login"},
	{5, "internal/cluster/schemaleader", "internal/schemas internal/schemas/types internal/cluster/coord internal/security/acl replica engine meta netio"},
	{5, "internal/cluster/txnlink", "internal/cluster/coord txn engine meta"},
	{5, "internal/cluster/shareleader", "internal/cluster/sharelink internal/cluster/deadletter internal/cluster/barrier replica engine segment share meta netio"},
	{5, "internal/cluster/sharelink", "internal/cluster/coord group share meta"},
	{5, "internal/cluster/deadletter", "replica share meta"},
	{5, "internal/cluster/member", "replica quorum engine meta netio internal/peer internal/cluster/forward internal/cluster/demotion internal/cluster/reach internal/cluster/changes"},
	{5, "internal/cluster/barrier", "replica"},
	{4, "internal/node/linkapi", "group meta"},
	{5, "internal/node/backupapi", "meta"},
	{5, "internal/node/losses", "internal/node/lossapi internal/node/observe replica engine segment meta"},
	{1, "internal/node/lossapi", ""},
	{5, "internal/node/timestamps", "replica internal/node/observe"},
	{5, "internal/node/clusterlink", "internal/node/clusterlink/copier internal/node/clusterlink/source internal/node/clusterlink/diff internal/cluster/coord internal/node/linkapi internal/node/observe replica group meta"},
	{5, "internal/node/clusterlink/copier", "internal/node/clusterlink/source internal/node/linkapi replica engine meta"},
	{5, "internal/node/mover", "replica engine meta"},
	{5, "internal/cluster/changes", "internal/cluster/forward quorum meta"},
	{5, "internal/node/cordon", "engine meta"},
	{5, "internal/node/growth", "internal/node/login internal/security/delegation meta netio"},
	{5, "internal/node/listen", "internal/node/login meta netio"},
	{5, "internal/node/login", "engine meta netio internal/security/delegation internal/peer internal/security/join"},
	{5, "internal/node/clusterlink/source", "internal/node/clusterlink/diff internal/node/linkapi meta"},
	{5, "internal/node/clusterlink/diff", "internal/node/linkapi internal/schemas internal/security/acl meta"},
	{5, "internal/node/churn", "internal/node/observe meta"},
	{5, "internal/node/oldclients", "internal/node/observe"},
	{5, "internal/node/fetchsession", "replica"},
	{5, "internal/node/logdirs", "quorum engine meta"},
	{5, "internal/node/logends", "replica meta"},
	{5, "internal/node/reporter", "internal/cluster/demotion internal/node/timestamps internal/node/observe internal/security/acl replica engine meta netio"},
	{5, "internal/node/telemetry", "internal/node/observe meta"},
	{5, "internal/node/quotas", "internal/security/quota meta netio"},
	{5, "internal/node/tier", "replica engine segment meta internal/storage/remote internal/storage/objstore"},
	{5, "internal/node/scrub", "replica engine meta internal/node/observe"},
	{5, "internal/node/upkeep", "replica engine internal/node/observe"},
	{5, "internal/cluster/coord", "replica group share txn engine meta"},
	{4, "replica", "engine internal/storage/batchcheck internal/storage/filler internal/storage/remote segment index meta internal/peer internal/cluster/demotion internal/cluster/reach"},
	{4, "quorum", "meta engine internal/peer"},
	{4, "internal/storage/inspect", "engine segment index internal/storage/batchcheck internal/storage/filler internal/storage/logstate " +
		"internal/storage/manifest internal/storage/staging"},
	{4, "internal/security/identity", "engine internal/security/join"},
	{4, "engine/commitlog", "engine segment"},
	{3, "engine", "segment index internal/storage/batchcheck internal/storage/journal internal/storage/logstate " +
		"internal/storage/logtable internal/storage/manifest internal/storage/damagelist internal/storage/lossfile internal/storage/filler internal/storage/staging"},
	{3, "internal/schemas", "internal/schemas/format internal/security/acl meta"},
	{3, "internal/peer", "netio"},
	{2, "group", "meta internal/cluster/streams"},
	{2, "internal/storage/filler", "segment internal/storage/batchcheck internal/storage/logstate"},
	{2, "internal/storage/staging", ""},
	{2, "internal/storage/damagelist", "internal/storage/batchcheck"},
	{2, "internal/storage/lossfile", "internal/storage/batchcheck"},
	{2, "internal/storage/journal", "internal/storage/logstate"},
	{2, "segment", "index internal/storage/batchcheck internal/storage/direct"},
	{2, "internal/security/acl", "meta"},
	{2, "internal/security/delegation", "meta"},
	{2, "internal/security/quota", "meta"},
	{2, "txn", "meta"},
	{2, "share", ""},
	{2, "internal/cluster/balance", ""},
	{2, "internal/cluster/demotion", "meta"},
	{2, "internal/cluster/reach", "meta"},
	{2, "internal/cluster/forward", "meta"},
	{2, "internal/storage/remote", "meta index internal/storage/logstate"},
	{2, "internal/storage/kraft", "meta"},
	{2, "internal/storage/fields", "meta"},
	{1, "index", ""},
	{1, "internal/storage/objstore", ""},
	{1, "internal/schemas/types", "internal/schemas/format internal/schemas/avro internal/schemas/protobuf internal/schemas/jsonschema"},
	{1, "internal/schemas/avro", "internal/schemas/format internal/schemas/jsontree"},
	{1, "internal/schemas/protobuf", "internal/schemas/format internal/schemas/jsontree"},
	{1, "internal/schemas/jsonschema", "internal/schemas/format internal/schemas/jsontree"},
	{1, "internal/schemas/jsontree", "internal/schemas/format"},
	{1, "internal/schemas/format", ""},
	{1, "internal/web", ""},
	{1, "internal/cluster/streams", ""},
	{1, "internal/storage/direct", ""},
	{1, "internal/storage/logtable", ""},
	{1, "internal/storage/manifest", ""},
	{1, "internal/storage/logstate", ""},
	{1, "internal/storage/batchcheck", ""},
	{1, "internal/node/observe", ""},
	{1, "meta", ""},
	{1, "netio", ""},
	{0, "wire", ""},
	{0, "internal/storage/topicrecords", ""},
	{0, "internal/config", ""},
	{0, "internal/config/foreign", ""},
	{0, "internal/security/sasl", ""}, // the mechanisms with which clients log in, pure
	{0, "internal/security/clientlogin", ""},
	{0, "internal/security/credcache", ""},
	{0, "internal/security/oauthclient", ""},
	{0, "internal/security/awskeys", ""},
	{0, "internal/cluster/leaderwait", ""},
	{0, "internal/cluster/leftbehind", ""},
	{0, "internal/security/kerberos", ""},
	{0, "internal/security/certs", ""}, // private keys and certificates, names of clients
	{1, "internal/security/join", ""},  // tokens and certificates for new nodes
	{0, "internal/base/csvtext", ""},
	{0, "internal/base/text", ""},     // numbers in the messages of commands
	{0, "internal/base/textfile", ""}, // encodings and line ends of the files that users write
	{0, "internal/base/fileowner", ""},
	{0, "internal/base/javaregexp", ""},
	{0, "internal/base/loglevel", ""},
	{0, "internal/base/logoutput", "internal/base/loglevel internal/base/sleep"},
	{0, "internal/base/notation", ""},
	{0, "internal/fetch", ""},
	{0, "internal/nodecall", ""},
	{0, "internal/cluster/staleness", ""},
	{0, "internal/cluster/ownname", ""},
	{0, "internal/cluster/walltime", ""},
	{0, "internal/cluster/quorumfile", ""},
	{0, "internal/cluster/wallclock", ""},
	{0, "internal/metric", ""},
	{0, "internal/recorder", ""},
	{0, "internal/node/diagnosis", ""},
	{0, "internal/events", "internal/base/loglevel"},
	{0, "internal/capacity", ""},
	{0, "internal/base/invariant", ""},
	{0, "internal/vfs", ""},
	{0, "internal/storage/iosched", ""},
	{0, "internal/storage/syncprobe", ""},
	{0, "internal/solo", ""},
	{0, "internal/storage/threshold", ""},
	{0, "internal/storage/writepath", ""},
	{0, "internal/base/cgroup", ""},
	{0, "internal/base/clock", ""},
	{0, "internal/base/concurrent", ""},
	{0, "internal/base/machine", ""},
	{0, "internal/base/deadline", ""},
	{0, "internal/base/diskspace", ""},
	{0, "internal/base/sleep", ""},
	{0, "internal/base/tcpport", ""},
	{0, "internal/base/stack", ""},
	{0, "internal/base/budget", ""},
	{0, "internal/base/list", ""},
	{0, "internal/base/ordered", ""},
	{0, "internal/base/schedule", ""},
	{0, "internal/base/work", ""},
	{0, "internal/tools/damage", ""},
	{0, "internal/tools/sickdisk", ""},
	{1, "internal/tools/simdisk", ""},
	{0, "internal/tools/workfile", ""},
	{0, "internal/tools/brokerproc", ""}, // brokers as child processes, for the demo, bench and tests
	{0, "internal/testing/deps", ""},
	{0, "internal/testing/legacytest", ""}, // message sets of formats 0 and 1 for the tests of all packages
	{0, "internal/testing/binary", ""},
	{0, "internal/testing/brokertest", ""},
	{0, "internal/testing/casefold", ""},
	{0, "internal/testing/certtest", ""},
	{0, "internal/testing/kerberostest", ""},
	{0, "internal/testing/cloudtest", ""}, // imitations of an OAuth provider, of AWS and of a hosted broker
	{0, "internal/testing/testfile", ""},
	{0, "internal/testing/tiertest", ""}, // the life of a tiered cluster, for test/e2e and test/compat
	{0, "internal/testing/linktest", ""}, // the commands for cluster links, with Millrace or Kafka as the source
	{0, "internal/testing/effort", ""},
	{0, "internal/testing/wait", ""},
	{0, "internal/testing/page", ""},
	{0, "internal/testing/pushtest", ""},
	{0, "internal/testing/secondreader", ""},
	{0, "internal/testing/trace", ""},
	{8, "bench", ""}, // uses a broker only over TCP; may use wire for encoded batches
}

func ruleOf(pkg string) *rule {
	var best *rule
	for i, r := range packages {
		if (pkg == r.folder || strings.HasPrefix(pkg, r.folder+"/")) && (best == nil || len(r.folder) > len(best.folder)) {
			best = &packages[i]
		}
	}
	return best
}

func (r *rule) may(to *rule) bool {
	if r == to || to.layer == 0 {
		return true
	}
	allowed := strings.Fields(r.imports)
	if slices.Contains(allowed, to.folder) {
		return true
	}
	return slices.Contains(allowed, "*") && to.layer < r.layer && to.folder != "bench"
}

func TestImportsPointDown(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}}:{{join .Imports " "}}`, module+"...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(lines) < 5 {
		t.Fatalf("go list named only %d packages", len(lines))
	}
	for _, line := range lines {
		path, imports, _ := strings.Cut(line, ":")
		from := ruleOf(strings.TrimPrefix(path, module))
		if from == nil {
			t.Errorf("%s has no rule: add one here and in internal/README.md", path)
			continue
		}
		for imp := range strings.FieldsSeq(imports) {
			name, ours := strings.CutPrefix(imp, module)
			if strings.HasPrefix(imp, "github.com/spf13/") && from.layer < 8 {
				t.Errorf("%s must not import %s: flags belong to internal/cli", from.folder, imp)
			}
			if !ours {
				continue
			}
			if to := ruleOf(name); to == nil || !from.may(to) {
				t.Errorf("%s (layer %d) must not import %s", from.folder, from.layer, name)
			}
		}
	}
}

// gnet must stay at this version, because netio reads fields of gnet's types by reflection.
func TestGnetIsPinned(t *testing.T) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "github.com/panjf2000/gnet/v2").Output()
	if err != nil {
		t.Fatalf("go list -m: %v", err)
	}
	if got := strings.TrimSpace(string(out)); got != "v2.9.8" {
		t.Errorf("gnet is %s, must stay at v2.9.8", got)
	}
}

// Packages that make decisions are deterministic: time, random numbers and files come as arguments.
func TestDecisionsArePure(t *testing.T) {
	forbidden := []string{"time.Now(", "time.Since(", "time.After(", "time.NewTimer(", "time.NewTicker(", "time.Sleep(", "rand.Int", "\tgo func", "\tgo "}
	// the goroutine and the clock around the deterministic voter
	driver := filepath.Join("quorum", "quorum.go")
	for _, folder := range []string{"meta", "group", "internal/cluster/streams", "share", "txn", "internal/schemas", "internal/base/ordered", "internal/base/schedule", "internal/cluster/balance", "internal/cluster/demotion", "internal/cluster/reach", "internal/security/acl", "internal/security/quota", "quorum", "engine", "internal/storage/journal", "internal/storage/logstate", "internal/storage/remote", "segment", "replica"} {
		for name, src := range sources(t, folder) {
			if name == driver {
				continue
			}
			for i, line := range strings.Split(src, "\n") {
				code, _, _ := strings.Cut(line, "//")
				for _, bad := range forbidden {
					if strings.Contains(code, bad) {
						t.Errorf("%s:%d: %q: this package must get it as an argument", name, i+1, strings.TrimSpace(bad))
					}
				}
			}
		}
	}
}
