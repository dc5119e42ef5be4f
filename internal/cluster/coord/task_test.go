package coord

import (
	"sync"
	"testing"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// Another goroutine may answer a task, and its owner may reuse it, before Submit has returned. So
// Submit must not touch a task that it has queued. The race detector finds such an access.
func TestAnswerMayReuseItsTask(t *testing.T) {
	w := newWorld(t, 1)
	w.slow = true
	entered, release := make(chan struct{}), make(chan struct{})
	w.ask("g", func(*group.Shard, int64) { close(entered); <-release })
	<-entered
	s, _ := w.groups.shard(0)
	s.signal() // so the signal of Submit is dropped, and does not order the two goroutines

	answers := make(chan wire.Code, 2)
	task := &Task[group.Shard]{}
	task.Decide = func(*group.Shard, int64) { task.Ready() }
	task.Respond = func(code wire.Code) {
		answers <- code
		task.Respond = func(code wire.Code) { answers <- code }
		w.groups.Submit("g", task)
	}
	var submitting sync.WaitGroup
	defer submitting.Wait()
	submitting.Go(func() { w.groups.Submit("g", task) })
	wait.For(t, "the task in the inbox", func() bool {
		s.inbox.Lock()
		defer s.inbox.Unlock()
		return s.inbox.count == 1
	})
	close(release)
	for range 2 {
		if code := <-answers; code != wire.None {
			t.Error(code)
		}
	}
}
