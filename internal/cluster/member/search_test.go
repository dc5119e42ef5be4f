package member

import (
	"testing"
	"time"

	"github.com/millrace/millrace/quorum"
)

func TestAStartingNodeRarelyRepeatsAnAnsweredQuestion(t *testing.T) {
	const silent, answered = 0, 1
	s := &search{local: new(local)}
	s.mu.responses = []*quorum.Introduction{answered: {}}
	s.mu.askedAt = make([]time.Time, 2)
	questionsPerSecond := func(address int) (n int) {
		for ms := int64(0); ms < 1000; ms += 10 {
			if s.shouldAsk(address, time.UnixMilli(ms)) {
				n++
			}
		}
		return n
	}
	if n := questionsPerSecond(answered); n != 100 {
		t.Errorf("%d questions while the nodes agree on their founders", n)
	}
	s.quorumOpen.Store(true)
	if toSilent, toAnswered := questionsPerSecond(silent), questionsPerSecond(answered); toSilent != 100 || toAnswered != 5 {
		t.Errorf("%d questions to a silent node, and %d to one that has answered", toSilent, toAnswered)
	}
}
