package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/storage/objstore"
)

// A bucket has no locks, and not every store has conditional writes. So a call writes an object of
// its own to locks/, and then lists that folder. Of two calls at least one sees the other, and gives
// up. Ages are differences between the store's times, so the clocks of the machines do not matter.
//
// The lock of a process that has ended on this machine stops no call. But a manifest of that process
// may still be on its way. So the lock stays for its time, and no call deletes files meanwhile.

const (
	locksFolder = "locks/"
	// leaseTime is the age at which the lock of a call that was killed stops counting.
	leaseTime  = 10 * time.Minute
	renewEvery = time.Minute
	// maxLockBytes limits the lock of another call. A larger object counts as the lock of a running one.
	maxLockBytes = 4 << 10
)

// lease is the lock of one call of Save in a bucket.
type lease struct {
	requests *requests
	name     string
	text     []byte // names the process
	renewer  sync.WaitGroup
	// followsKill means that a call has ended without releasing its lock less than leaseTime ago.
	followsKill bool

	mu        sync.Mutex
	renewedAt time.Time // beginning of the last write that has succeeded
}

// acquireLease takes the lock. The caller releases the lease, also after an error.
func acquireLease(r *requests) (*lease, error) {
	l := &lease{requests: r, name: locksFolder + rand.Text(), text: describeProcess(os.Getpid())}
	if err := l.write(); err != nil {
		return l, err
	}
	locks, err := r.list(locksFolder)
	if err != nil {
		return l, err
	}
	own, ok := locks[l.name]
	if !ok {
		return l, problem("bucket", "use a store that shows each write at once", "%s does not list the lock that this call has written", r.store)
	}
	delete(locks, l.name)
	var expired []string
	for name, other := range locks {
		age := max(own.Modified.Sub(other.Modified), 0)
		if age >= leaseTime {
			expired = append(expired, name)
			continue
		}
		switch text, err := r.get(name, nil, maxLockBytes); {
		case errors.Is(err, fs.ErrNotExist): // that call has finished
		case err != nil && !errors.Is(err, objstore.ErrTooLarge):
			return l, err
		case hasEnded(text):
			l.followsKill = true
		default:
			return l, problem("in_use",
				fmt.Sprintf("wait until it has ended; if it was killed, wait %v or delete %s/%s", (leaseTime-age).Round(time.Second), r.store, name),
				"another backup is using %s", r.store)
		}
	}
	if err := inParallel(expired, r.remove); err != nil {
		return l, err
	}
	l.renewer.Go(func() {
		for clock.Sleep(r.ctx, renewEvery) == nil {
			err := l.confirm()
			if err == nil {
				err = l.write()
			}
			if err != nil {
				r.cancel(err)
			}
		}
	})
	return l, nil
}

func (l *lease) write() error {
	began := time.Now()
	if err := l.requests.put(l.name, l.text); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewedAt = began
	return nil
}

// confirm returns an error if another call may have the lock, or may get it within minutes.
func (l *lease) confirm() error {
	_, err := l.requests.get(l.name, nil, int64(len(l.text)))
	l.mu.Lock()
	// The monotonic clock stands still while the machine is suspended.
	age := max(time.Since(l.renewedAt), time.Since(l.renewedAt.Round(0)))
	l.mu.Unlock()
	if errors.Is(err, fs.ErrNotExist) || (err == nil && age > leaseTime/2) {
		err = problem("in_use", "call the command again", "this call has lost its lock in %s: it was deleted, or not renewed in time", l.requests.store)
		l.requests.cancel(err)
	}
	return err
}

// release deletes the lock, unless it shall stay for its time. The context of the requests has ended.
func (l *lease) release(stay bool) {
	l.renewer.Wait()
	if stay {
		return
	}
	b := *l.requests.bucket
	b.Store = l.requests.store
	b.Timeout = min(b.Timeout, windUpTime)
	b.Note = func(string) {}
	ctx, cancel := context.WithTimeout(context.Background(), windUpTime)
	defer cancel()
	if newRequests(ctx, &b).remove(l.name) != nil && !l.renewedAt.IsZero() {
		l.requests.bucket.Note(fmt.Sprintf("the lock %s/%s could not be deleted; it stops other backups for up to %v", b.Store, l.name, leaseTime))
	}
}
