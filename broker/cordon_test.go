package broker

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCordonedBrokerGetsNoPartitions(t *testing.T) {
	t.Parallel()
	a := startAdminNode(t)
	if r := a.alterConfigs(incremental(ofBroker, "1", "cordoned.log.dirs=/data"))[0]; !strings.Contains(text(r.ErrorMessage), "only * is supported") {
		t.Errorf("a single directory: %d %s", r.ErrorCode, text(r.ErrorMessage))
	}
	for _, c := range []struct {
		value string
		code  int16
	}{{"*", kerr.InvalidReplicationFactor.Code}, {"", 0}} {
		a.mustAlter(ofBroker, "1", "cordoned.log.dirs="+c.value)
		if r := a.create(newTopic("t", 1, 1))[0]; r.ErrorCode != c.code {
			t.Errorf("with %q: %d %s", c.value, r.ErrorCode, text(r.ErrorMessage))
		}
		request := kmsg.NewPtrDescribeLogDirsRequest()
		request.Version = 5
		if dir := askAdmin[*kmsg.DescribeLogDirsResponse](a, request).Dirs[0]; dir.IsCordoned != (c.value == "*") {
			t.Errorf("with %q: %+v", c.value, dir)
		}
	}
}
