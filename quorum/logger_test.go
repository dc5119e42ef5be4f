package quorum

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestAWarningOfRaftNamesTheNode(t *testing.T) {
	s := calm(t, 3)
	var log strings.Builder
	for _, n := range s.nodes {
		n.o.Log = slog.New(slog.NewTextHandler(&log, nil))
		n.halt()
		n.start()
	}
	s.decided()
	leader, a, b := s.roles()
	a.halt()
	b.halt()
	s.until("the leader steps down", func() bool { return !leader.v.leads })
	if want := fmt.Sprintf("node %d stepped down", leader.id); !strings.Contains(log.String(), want) {
		t.Errorf("the log lacks %q:\n%s", want, &log)
	}

	raftLogger{leader.o.Log}.Warningf("%x cannot campaign at term %d", RaftID(26, wire.UUID{7}), uint64(26))
	if want := "node 26 cannot campaign at term 26"; !strings.Contains(log.String(), want) {
		t.Errorf("the log lacks %q:\n%s", want, &log)
	}
}
