//go:build linux

package kafkatest_test

import (
	"net"
	"testing"

	"github.com/millrace/millrace/kafkatest"
)

func TestNoProgramTakesThePortOfABrokerThatIsDown(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.Kill()
	if l, err := net.Listen("tcp", k.Addr()); err == nil {
		defer l.Close()
		t.Error("another listener has got the port")
	}
	k.Restart()
}
