package broker

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

const aLogger = kmsg.ConfigResourceTypeBrokerLogger

func loggersOf(t *testing.T, n *Node) (all string) {
	for _, s := range ask[*kmsg.DescribeConfigsResponse](dial(t, n), describeRequest(4, aLogger, fmt.Sprint(n.id))).Resources[0].Configs {
		if s.Name == "root" {
			all += fmt.Sprintf("%s=%s from %d", s.Name, *s.Value, s.Source)
		}
	}
	return all
}

func changeConfigs(c *rawClient, version int16, validateOnly bool, rs ...kmsg.IncrementalAlterConfigsRequestResource) (codes []wire.Code) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = version
	req.ValidateOnly = validateOnly
	req.Resources = rs
	for _, r := range ask[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources {
		codes = append(codes, wire.Code(r.ErrorCode))
	}
	return codes
}

func TestLogLevelIsSeenAndSet(t *testing.T) {
	t.Parallel()
	var text logText
	n := tryStart(t, Options{DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(&text, nil))})
	c := dial(t, n)
	for _, step := range []struct {
		change       string
		validateOnly bool
		code         wire.Code
		level        string
	}{
		{"root=ERROR", true, wire.None, "INFO"},
		{"root=debug", false, wire.InvalidConfig, "INFO"},
		{"root=null", false, wire.InvalidRequest, "INFO"},
		{"-root", false, wire.InvalidRequest, "INFO"},
		{"root=DEBUG root=WARN", false, wire.InvalidRequest, "INFO"},
		{"root=DEBUG kafka=WARN", false, wire.InvalidConfig, "INFO"},
		{"root=DEBUG events=OFF", false, wire.InvalidConfig, "INFO"},
		{"root=ERROR", false, wire.None, "ERROR"},
		{"root=DEBUG", false, wire.None, "DEBUG"},
	} {
		codes := changeConfigs(c, 1, step.validateOnly, incremental(aLogger, "1", strings.Fields(step.change)...))
		if got := loggersOf(t, n); codes[0] != step.code || got != "root="+step.level+" from 6" {
			t.Errorf("%s: %v, then %s", step.change, codes, got)
		}
	}
	becomeMember(t, coordinated(t, n), "g")
	wait.For(t, "a message for debugging", func() bool { return len(text.lines("level=DEBUG", "coordinator loaded")) > 0 })
	if got := text.lines("the log level is changed"); len(got) != 2 {
		t.Errorf("the log tells of these changes: %q", got)
	}
}

// The node that gets the request changes its own level, also beside changes for the controller, and
// also without a controller.
func TestLogLevelOfANodeThatIsNotTheController(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	c := newThree(t)
	c.start(0, 1, 2)
	leader := c.leader()
	n, before := c.nodes[c.other(leader)], loggersOf(t, c.nodes[leader])
	cl, id := dial(t, n), fmt.Sprint(n.id)
	for version, level := range []string{"WARN", "ERROR"} {
		codes := changeConfigs(cl, int16(version), false, incremental(kmsg.ConfigResourceTypeTopic, "none", "retention.ms=1"), incremental(aLogger, id, "root="+level),
			incremental(aLogger, fmt.Sprint(leader+1), "root=TRACE"), incremental(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms=5"))
		if want := []wire.Code{wire.UnknownTopicOrPartition, wire.None, wire.InvalidRequest, wire.None}; !slices.Equal(codes, want) {
			t.Errorf("version %d: %v, want %v", version, codes, want)
		}
		if got, other := loggersOf(t, n), loggersOf(t, c.nodes[leader]); got != "root="+level+" from 6" || other != before {
			t.Errorf("version %d: the node has %s, the controller %s", version, got, other)
		}
	}
	c.kill(leader)
	c.kill(c.other(c.other(leader)))
	if codes := changeConfigs(cl, 1, false, incremental(aLogger, id, "root=DEBUG")); codes[0] != wire.None || loggersOf(t, n) != "root=DEBUG from 6" {
		t.Errorf("without a controller: %v, %s", codes, loggersOf(t, n))
	}
	c.kill(c.other(leader))
}

func TestListConfigResources(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	createTopic(t, n, "t", 1)
	c := dial(t, n)
	for _, want := range []struct {
		version int16
		types   []int8
		list    string
	}{{0, nil, "0"}, {1, nil, "0 8:1 4:1 2:t"}, {1, []int8{2, 2}, "0 2:t"}, {1, []int8{16, 32}, "0"}, {1, []int8{4}, "0 4:1"}, {1, []int8{2, 3}, "35"}} {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.Version, req.ResourceTypes = want.version, want.types
		resp := ask[*kmsg.ListConfigResourcesResponse](c, req)
		got := fmt.Sprint(resp.ErrorCode)
		for _, r := range resp.ConfigResources {
			got += fmt.Sprintf(" %d:%s", r.Type, r.Name)
		}
		if got != want.list {
			t.Errorf("version %d, types %v: %s, want %s", want.version, want.types, got, want.list)
		}
	}
}
