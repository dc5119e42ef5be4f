package linktest

import (
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

func failover(s *scenario) {
	s.link(effort.Pick(6, 2000), "")
	copiedID := s.source.read(0)[0].ProducerID
	s.source.begin(append(numbered(0, "open", 3), numbered(1, "open", 3)...)...)
	s.source.produce(0, "behind", 2)
	wait.For(s, "the open transaction to be copied", func() bool { return s.target.end(0) == 15 && s.target.end(1) == 3 })
	for _, n := range s.source.nodes {
		n.Kill()
	}
	s.target.run(1, "link promote @ --all --yes", "link failover")
	began := time.Now()
	s.target.run(0, "link failover @ --all --yes", "not atomic", "in failover-0 from offset 10", "in failover-1 from offset 0")
	s.expectWithin(10*time.Second, "the failover", began)
	s.target.produceFirstBatch(0, copiedID)

	// A repeated command must leave the transactions of this cluster alone.
	producer := s.target.begin(append(numbered(0, "own", 2), numbered(2, "own", 2)...)...)
	s.target.signalAt("link failover @ --all --yes", "aborting the open transactions of the source", syscall.SIGKILL)
	if output := s.target.run(0, "link failover @ --all --yes"); strings.Contains(output, "aborted the") {
		s.Errorf("the repeated failover has printed:\n%s", output)
	}
	s.target.check(producer.EndTransaction(s.target.context(), kgo.TryCommit))
	s.target.expectValues(numbered(0, "old", 10), numbered(0, "behind", 2), numbered(0, "first", 1), numbered(0, "own", 2))
	s.target.run(1, "link return @ @ --yes", "cannot return")
}
