package replica

import (
	"container/list"
	"sync"
)

// unready has the calls of WhenReady on the partitions that this broker leads. The work for which
// they wait may not end on a stuck disk, so the end of the leadership makes the calls, too. Its lock
// is a leaf.
type unready struct {
	mu    sync.Mutex
	calls map[*Partition]*list.List // The elements are funcs.
}

// WhenReady calls f once, on any goroutine, when the work behind an ErrWait has ended. On the leader
// it also does so when the role of the partition changes. A sealed log calls at the end of its handover.
func (p *Partition) WhenReady(f func()) {
	if p.leads() {
		f = p.table.unready.add(p, f)
		if p.sealed.Load() {
			return
		}
	}
	p.Log().WhenReady(f)
}

// add notes a call. The result makes the call, unless take has removed it.
func (u *unready) add(p *Partition, f func()) func() {
	u.mu.Lock()
	defer u.mu.Unlock()
	calls := u.calls[p]
	if calls == nil {
		if u.calls == nil {
			u.calls = map[*Partition]*list.List{}
		}
		calls = list.New()
		u.calls[p] = calls
	}
	call := calls.PushBack(f)
	return func() {
		if u.remove(p, calls, call) {
			f()
		}
	}
}

func (u *unready) remove(p *Partition, calls *list.List, call *list.Element) (found bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.calls[p] != calls {
		return false
	}
	calls.Remove(call)
	if calls.Len() == 0 {
		delete(u.calls, p)
	}
	return true
}

// take moves the calls of a partition to wake.
func (u *unready) take(p *Partition, wake *woken) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if calls := u.calls[p]; calls != nil {
		for call := calls.Front(); call != nil; call = call.Next() {
			wake.call(call.Value.(func()))
		}
		delete(u.calls, p)
	}
}
