//go:build linux

package audit

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// The old node has ten times the content of the young one, and may need ten times the CPU time.
const growth = 10

// noiseFloor is the CPU time below which a view passes in any case, because ticks and garbage
// collections of the node take as much.
const noiseFloor = 20 * time.Millisecond

const (
	oldTopic = prefix + "old"
	oldGroup = prefix + "group.0"
)

// oldCommands list or judge. Their exit code may be 3, because the node is at its limits.
var oldCommands = []string{
	"cluster health", "cluster restart-check 1", "cluster info", "cluster partitions", "cluster events", "cluster losses", "cluster slow",
	"cluster disk list", "cluster voter list", "cluster rebalance --dry-run", "doctor", "top -n 1", "topic list", "topic describe " + oldTopic,
	"group list", "group lag", "group describe " + oldGroup, "txn list", "txn describe " + prefix + "txn.0", "user list", "acl list", "quota list",
	"config get topic/" + oldTopic, "link status", "telemetry status",
}

var oldPages = []string{
	"/metrics", "/metrics/detail", "overview", "topics", "topic?topic=" + oldTopic, "settings?topic=" + oldTopic, "groups", "groups?sort=lag",
	"group?group=" + oldGroup, "reset?to=start&group=" + oldGroup, "record?partition=0&offset=1&topic=" + oldTopic, "latency", "clients", "events",
	"transactions", "access",
}

// TestAuditOfAnOldNode checks that watching a node costs no more than in proportion to what it has
// collected: groups and transactional ids up to their limits at 512 MiB, and 40,000 segments.
func TestAuditOfAnOldNode(t *testing.T) {
	var old, young *aged
	table := []string{fmt.Sprintf("%-42s %9s %9s %7s", "view (times in ms of CPU)", "young", "old", "ratio")}
	compare := func(name string, view func(*testing.T, *aged)) {
		t.Run("old-"+name, func(sub *testing.T) {
			if old == nil { // only now, so that a selection of other cases does not wait for it
				old = startAged(t, size(40_000), 0, 0)
				young = startAged(t, max(old.segments/growth, 2), old.groups/growth, old.ids/growth)
			}
			less, more := young.cost(sub, view), old.cost(sub, view)
			misses := func() bool { return *large && more > max(growth*less, noiseFloor) }
			// A view that handles each group or id has few fixed costs, so it comes close to the limit, and
			// other load on the machine can decide. Further rounds bring both figures closer to the true cost.
			for i := 0; i < 3 && misses(); i++ {
				less, more = min(less, young.cost(sub, view)), min(more, old.cost(sub, view))
			}
			table = append(table, fmt.Sprintf("%-42s %9.1f %9.1f %7.1f", name, 1000*less.Seconds(), 1000*more.Seconds(), more.Seconds()/less.Seconds()))
			if misses() {
				sub.Errorf("it takes %v of CPU time, and %v at a tenth of the size", more, less)
			}
		})
	}
	for _, line := range oldCommands {
		compare(strings.ReplaceAll(line, "/", " "), func(t *testing.T, n *aged) {
			tool := brokertest.Tool{T: t, Program: binary.Path(t)}
			if out, said, code := tool.Run("", append(strings.Fields(line), "-b", n.Kafka)...); code != 0 && code != 3 {
				t.Fatalf("with %d groups the exit code is %d:\n%.1000s%.1000s", n.groups, code, out, said)
			}
		})
	}
	for _, path := range oldPages {
		if !strings.HasPrefix(path, "/") {
			path = "/console/api/" + path
		}
		compare(strings.NewReplacer("/api/", "-", "/", "-").Replace(path[1:]), func(t *testing.T, n *aged) {
			if err := readPage(n.browser.Get("http://" + n.Admin + path)); err != nil {
				t.Fatalf("with %d groups: %v", n.groups, err)
			}
		})
	}
	t.Log("\n" + strings.Join(table, "\n"))
}

// aged is a node with what a year has left behind.
type aged struct {
	*node
	browser               *http.Client
	segments, groups, ids int
}

// startAged starts and fills a node. It adds groups and ids up to their limits if their numbers are 0.
func startAged(t *testing.T, segments, groups, ids int) *aged {
	began := time.Now()
	n := &aged{node: startNode(t, smallMachine(t)...), segments: segments}
	topics := n.dial(t).createTopics([]string{oldTopic}, 1, "millrace.durability=os")
	n.Stop()
	n.writeSegments(t, topics[0].id)
	n.StartAndAwait()
	c := n.dial(t)
	c.askUntilAccepted(listOffsets(topics, latest))
	c.askUntilAccepted(&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{oldGroup}})
	c.askUntilAccepted(each(groupOfEachShard(), func(group string) kmsg.Request { return commit(group, topics) })...)
	n.groups = c.addUntilRefused(groups, func(i int) kmsg.Request { return commit(fmt.Sprint(prefix, "group.", i), topics) })
	c.askUntilAccepted(&kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKeys: []string{prefix + "txn.0"}})
	c.askUntilAccepted(each(groupOfEachShard(), initProducer)...) // ids have the same hash and as many shards
	n.ids = c.addUntilRefused(ids, func(i int) kmsg.Request { return initProducer(fmt.Sprint(prefix, "txn.", i)) })
	n.browser = (&round{node: n.node, t: t}).logInToConsole()
	t.Logf("%d segments, %d groups and %d ids after %v", n.segments, n.groups, n.ids, time.Since(began).Round(time.Second))
	return n
}

// smallMachine returns a wrapper under which a node sees 512 MiB of memory, so that its limits are
// reached within a minute.
func smallMachine(t *testing.T) []string {
	if !*large {
		return nil
	}
	script := fmt.Sprintf(`echo 'MemTotal: 524288 kB' >%[1]s/meminfo && mount --bind %[1]s/meminfo /proc/meminfo && exec "$@"`, t.TempDir())
	wrapper := []string{"unshare", "-rm", "sh", "-c", script, "sh"}
	if out, err := exec.Command(wrapper[0], append(wrapper[1:], "true")...).CombinedOutput(); err != nil {
		t.Fatalf("the old node needs a mount namespace: %v: %s", err, out)
	}
	return wrapper
}

// writeSegments gives the old topic segments of one record, while the node is stopped. Real rolls
// would sync for minutes, so the engine writes only the first and the last segment.
func (n *aged) writeSegments(t *testing.T, id wire.UUID) {
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	var jobs sync.WaitGroup
	d, err := engine.OpenDir(engine.DirOptions{Path: n.Dir, Go: jobs.Go, NodeID: 1})
	check(err)
	l, last := d.Log(oldTopic, id, 0, engine.Config{}), int64(n.segments-1)
	b := record.Batch(batch(record.BuildOptions{}, 1, 100))
	for _, offset := range []int64{0, last} {
		b.Stamp(offset, 0)
		check(engine.SkipTo(l, offset))
		check(migrate.WhenReady(l, func() error { return l.AppendFollower(b, time.Now().UnixMilli()) }))
	}
	check(d.Close(true))
	jobs.Wait()
	dir := filepath.Join(n.Dir, oldTopic+"-0")
	check(os.Remove(filepath.Join(dir, engine.ManifestName)))
	for offset := int64(1); offset < last; offset++ {
		b.Stamp(offset, 0)
		for suffix, content := range map[string][]byte{".log": b, ".index": nil, ".timeindex": nil} {
			check(os.WriteFile(segment.Path(dir, offset, suffix), content, 0o644))
		}
	}
}

// addUntilRefused sends numbered requests that each add something, and returns how many were accepted.
// It ends after count of them, or at the node's limit if count is 0.
func (c *conn) addUntilRefused(count int, request func(i int) kmsg.Request) (added int) {
	if count == 0 && !*large {
		count = 10 * growth
	}
	for count == 0 || added < count {
		step := 500
		if count > 0 {
			step = min(step, count-added)
		}
		_, err := c.exchange(times(step, func(i int) kmsg.Request { return request(added + i) }))
		if _, isRefusal := errors.AsType[wire.Code](err); isRefusal && count == 0 && added >= 10_000 {
			break
		} else if err != nil {
			c.tb.Fatalf("after %d: %v", added, err)
		}
		added += step
	}
	return added
}

// cost returns the CPU time of a view, in the node and in a command together. It is the least of
// some rounds, because periodic work, such as the search for lost files, falls into the others.
func (n *aged) cost(t *testing.T, view func(*testing.T, *aged)) time.Duration {
	cpu := func() time.Duration {
		var ended unix.Rusage
		_ = unix.Getrusage(unix.RUSAGE_CHILDREN, &ended) // the arguments are valid
		return n.cpu() + time.Duration(ended.Utime.Nano()+ended.Stime.Nano())
	}
	rounds := 1
	if *large {
		rounds = 3
	}
	costs := times(rounds, func(int) time.Duration {
		n.awaitQuiet()
		before := cpu()
		view(t, n)
		return cpu() - before
	})
	return slices.Min(costs)
}
